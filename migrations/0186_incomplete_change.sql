-- The metric `petrel_unverified_changes` also reports runs that stopped halfway.
create index request_not_undone on request (updated_at) where failure in ('unverified', 'incomplete');
drop index request_unverified;
