-- Without these indexes, a search for a rare action or a quiet namespace reads all requests.
-- The conditions keep Postgres from using an index for a search that lacks one of its columns.
create index request_action on request (cluster, action, created_at desc)
    where cluster is not null and action is not null;
create index request_namespace on request (cluster, namespace, created_at desc)
    where cluster is not null and namespace is not null;
