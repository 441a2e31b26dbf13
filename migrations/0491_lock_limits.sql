drop function lock_limits;

-- Takes the lock of a cluster. Then returns whether the caller's reading still holds: the revision of a
-- circuit breaker, the number of `counted_attempts`, the number of silences, and the alert storm. Each of
-- the last three may be null, and is then not compared. The function is volatile, so it sees what was
-- committed while it waited.
create function lock_limits(
    of_cluster text, of_group text, of_rule text, breaker_revision bigint,
    rules text[], since timestamptz, moment timestamptz, attempts bigint, silences bigint, is_storm boolean)
returns boolean language plpgsql volatile set search_path = public, pg_temp as $$
begin
    perform pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(of_cluster, '')));
    return (select revision from breaker where rule = of_rule and group_key = of_group) is not distinct from breaker_revision
        and (attempts is null or attempts = (select count(*) from counted_attempts(of_cluster, rules, since, moment)))
        and (silences is null or silences = (select count(*) from silence where until > moment))
        and (is_storm is null or is_storm = exists (select from storm where cluster = of_cluster and is_active));
end $$;
