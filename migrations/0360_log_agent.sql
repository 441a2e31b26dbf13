-- The last heartbeat of each agent of log patrol. Petrel deletes a row when it reports the agent
-- as stopped.
create table log_agent (
    cluster text not null,
    node text not null,
    at timestamptz not null check (at between '0001-01-01' and '9999-12-30 22:00+00'),
    primary key (cluster, node)
);
