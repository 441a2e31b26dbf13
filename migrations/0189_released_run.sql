-- Replaces `run_guard` from migration 0080. `attempt` can decrease by 1 if a run is released.
-- Otherwise restarts during the outage of a cluster could use up the attempts of a required undo.
create or replace function run_guard() returns trigger language plpgsql set search_path = public, pg_temp as $$
declare
    is_release boolean := old.worker is not null and new.worker is null and new.attempt = old.attempt - 1;
begin
    if old.ended_at is not null then
        raise exception 'run % has ended', old.id using errcode = 'check_violation';
    end if;
    if new.token < old.token or new.attempt < old.attempt and new.waits_for is null
        and not (is_release and new.attempt > 0)
    then
        raise exception 'the token of run % only grows', old.id using errcode = 'check_violation';
    end if;
    if (new.id, new.request, new.revision, new.target) is distinct from (old.id, old.request, old.revision, old.target) then
        raise exception 'run % stays what it is', old.id using errcode = 'check_violation';
    end if;
    return new;
end $$;
