-- These functions let one statement read everything about an incident, and one statement change it.

-- Counts what makes an alert storm in a cluster. Counting stops at `enough` and `many`. Problems that
-- begin in the next minute count too, because the clocks of replicas differ.
create function storm_counts(
    of_cluster text, moment timestamptz, opened_since timestamptz, began_since timestamptz, enough bigint, many bigint)
returns table (opened bigint, arrivals bigint, unhealthy bigint) language sql stable as $$
    select
        (select count(*) from (select from incident
            where cluster = of_cluster and opened_at between opened_since and moment + interval '1 minute'
              and began_at >= began_since
            limit enough) i),
        (select count(*) from (select from alert
            where cluster = of_cluster and began_at between moment - interval '1 minute' and moment + interval '1 minute'
            limit enough) a),
        (select count(*) from (select from (
                select distinct incident from alert
                where cluster = of_cluster and is_active and (source like 'kubernetes/%' or source like 'verdicts/%')
                order by incident desc) h
            where (select i.began_at >= began_since and starts_with(i.group_key, '{"workload"')
                   from incident i where i.id = h.incident)
            limit many) w)
    offset 0
$$;

-- Returns the healings of a cluster, and those of some rules in all clusters.
create function counted_attempts(of_cluster text, rules text[], since timestamptz, moment timestamptz)
returns setof attempt language sql stable as $$
    select * from attempt
    where at > since and at < moment + interval '1 minute'
      and (cluster is not distinct from of_cluster or rule = any (rules))
$$;

-- Takes the lock of a cluster. Then returns whether a circuit breaker still has the revision that the
-- caller has read, and `counted_attempts` still has as many rows, unless `attempts` is null. The
-- function is volatile, so it sees what was committed while it waited.
create function lock_limits(
    of_cluster text, of_group text, of_rule text, breaker_revision bigint,
    rules text[], since timestamptz, moment timestamptz, attempts bigint)
returns boolean language plpgsql volatile set search_path = public, pg_temp as $$
begin
    perform pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(of_cluster, '')));
    return (select revision from breaker where rule = of_rule and group_key = of_group) is not distinct from breaker_revision
        and (attempts is null or attempts = (select count(*) from counted_attempts(of_cluster, rules, since, moment)));
end $$;

-- Returns when the last outage ended, or the current time if the last heartbeat is older than the gap.
create function last_recovery(gap_seconds float8) returns setof timestamptz language sql stable as $$
    select case when at < now() - make_interval(secs => gap_seconds) then now() else recovered_at end from heartbeat
$$;

-- Each decision reads the circuit breakers of its target.
create index breaker_group on breaker (group_key);
