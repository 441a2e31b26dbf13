-- Lets searches skip deleted objects, which can be fifty times as many as the existing ones.
create index known_object_existing on known_object (cluster, kind) where gone_at is null;
