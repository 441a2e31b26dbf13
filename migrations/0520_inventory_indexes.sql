-- Without statistics, all indexes that begin with the cluster look equally good to Postgres. A plan then
-- takes any of them, and reads the whole cluster to find one uid or name. The conditions admit an index
-- only to a statement that asks for a kind, or for an owner.
drop index known_object_name, known_object_owner, known_object_existing;
create index known_object_name on known_object (cluster, kind, namespace, name) where kind is not null;
create index known_object_existing on known_object (cluster, kind, namespace, name)
    where gone_at is null and kind is not null;
create index known_object_owner on known_object (cluster, namespace, owner) where owner is not null;
