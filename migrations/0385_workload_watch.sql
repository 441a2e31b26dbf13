-- The watches of workloads after changes, whoever has made them, with their verdicts.
create table workload_watch (
    cluster text not null,
    namespace text not null,
    kind text not null,
    name text not null,
    began timestamptz not null,
    changed_at timestamptz not null,
    occasion text not null check (occasion in ('release', 'restart', 'configuration', 'errors')),
    -- Null after the end of the watch.
    due_at timestamptz,
    progress json not null default '{}',
    primary key (cluster, namespace, kind, name, began),
    check ('0001-01-01 00:00+00' <= all (array[began, changed_at, due_at])
        and '9999-12-30 22:00+00' >= all (array[began, changed_at, due_at]))
);

create unique index workload_watch_open on workload_watch (cluster, namespace, kind, name) where due_at is not null;
create index workload_watch_due on workload_watch (due_at) where due_at is not null;
