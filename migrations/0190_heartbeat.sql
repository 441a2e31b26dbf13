-- Every replica updates the only row of this table. A gap between two updates is an outage.
create table heartbeat (
    is_only_row boolean primary key default true check (is_only_row),
    at timestamptz not null check (at between '1970-01-01 00:00Z' and '9999-01-01 00:00Z'),
    -- The end of the last outage, or null if there was none.
    recovered_at timestamptz check (recovered_at between '1970-01-01 00:00Z' and '9999-01-01 00:00Z')
);

-- Earlier versions send no heartbeats, so treat the upgrade as the end of an outage.
insert into heartbeat (at, recovered_at) select now(), now() where exists (select from incident);
