-- When the paging service last accepted a page. An alert that begins later causes another page.
alter table incident_call add column paged_at timestamptz;
update incident_call set paged_at = now() where page is not null;
