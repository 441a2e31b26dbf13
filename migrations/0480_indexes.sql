-- A plan that was made for the empty table took this index to find the versions of one object, and read
-- those of the whole cluster. Now only a statement with a condition on the time can use it.
drop index object_version_at;
create index object_version_at on object_version (cluster, at) where at is not null;

-- Most requests succeed, so the newest ones of another result are far apart.
create index request_result on request (state, created_at desc)
    where state not in ('awaiting', 'approved', 'running', 'verifying', 'succeeded');
