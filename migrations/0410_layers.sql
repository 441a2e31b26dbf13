-- The lasting values and the layers of an object's fields, while a temporary change or a drill has
-- one of them. `layers` is encrypted, because values can be secrets. `requests` is an index into it.
create table layered_object (
    cluster text not null,
    object text not null,
    namespace text,
    requests uuid[] not null,
    layers json not null,
    primary key (cluster, object)
);

alter table related_request drop constraint related_request_relation_check,
    add constraint related_request_relation_check check (relation in (
        'replaces', 'replaced_by', 'follows', 'followed_by', 'conflicts',
        'overrides', 'overridden_by', 'undoes', 'undone_by'));
