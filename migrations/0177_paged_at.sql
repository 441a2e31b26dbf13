-- When the paging service last accepted a page. A later critical alert causes another page.
alter table incident_call add column paged_at timestamptz
    check (paged_at between '0001-01-01' and '9999-12-30 22:00+00');
update incident_call set paged_at = now() where page is not null;
