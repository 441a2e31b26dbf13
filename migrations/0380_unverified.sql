-- A request ends as `unverified` if its change stays, but Petrel could not see its pods or signals.

create or replace function is_valid_request(r request) returns boolean language plpgsql immutable
set search_path = public, pg_temp as $$
declare
    times timestamptz[] := array[r.expires_at, r.created_at, r.updated_at, r.not_before];
    decision text := r.decision ->> 'decision';
begin
    return '0001-01-01 00:00+00' <= all (times) and '9999-12-30 22:00+00' >= all (times)
        and r.state = any ('{planned,awaiting,approved,running,verifying,succeeded,unverified,refused,denied,expired,cancelled,failed,rolled_back,unknown}')
        and (r.state = any ('{awaiting,approved}')) = (r.expires_at is not null)
        and (r.state <> 'planned' or r.dry_run)
        and (not r.dry_run or r.state = any ('{planned,refused}'))
        and (r.state = 'refused') = (decision = 'refuse')
        and (r.state <> all ('{awaiting,denied}') or decision = 'needs')
        and (r.approval_reason is null or decision <> 'allow')
        and (r.cancel is null or r.state = any ('{running,verifying,succeeded,unverified,cancelled,failed,rolled_back,unknown}'))
        and (r.not_before is null or not r.break_glass)
        and r.revision >= 1 and octet_length(r.digest) = 32
        and is_list(r.changes);
end $$;

create or replace function request_guard() returns trigger language plpgsql
set search_path = public, pg_temp as $$
begin
    if (new.id, new.key, new.actor, new.person, new.room, new.line, new.why, new.action, new.parameters::text, new.cluster,
        new.namespace, new.kind, new.name, new.target, new.break_glass, new.dry_run, new.created_at)
       is distinct from
       (old.id, old.key, old.actor, old.person, old.room, old.line, old.why, old.action, old.parameters::text, old.cluster,
        old.namespace, old.kind, old.name, old.target, old.break_glass, old.dry_run, old.created_at) then
        raise exception 'what was asked in request % never changes', old.id using errcode = 'check_violation';
    end if;
    if new.revision = old.revision then
        if (new.digest, new.plan::text, new.decision::text, new.policy)
           is distinct from (old.digest, old.plan::text, old.decision::text, old.policy) then
            raise exception 'another plan for request % is another revision', old.id using errcode = 'check_violation';
        end if;
        if not (case old.state
            when 'awaiting'  then new.state in ('awaiting', 'approved', 'denied', 'expired', 'cancelled')
            when 'approved'  then new.state in ('approved', 'running', 'expired', 'cancelled')
            when 'running'   then new.state in ('running', 'verifying', 'failed', 'rolled_back', 'unknown', 'cancelled')
                or new.state = 'approved' and not exists (
                    select from step join run on run.id = step.run
                    where run.request = new.id and run.revision = new.revision)
            when 'verifying' then new.state in ('verifying', 'succeeded', 'unverified', 'failed', 'rolled_back', 'unknown', 'cancelled')
            else false
        end) then
            raise exception 'request % cannot go from % to %', old.id, old.state, new.state using errcode = 'check_violation';
        end if;
        -- By this clock too, with room for clocks that differ (G2).
        if new.state = 'running' and old.state = 'approved' and old.expires_at < now() - interval '5 minutes' then
            raise exception 'request % has expired', old.id using errcode = 'check_violation';
        end if;
    elsif new.revision <> old.revision + 1
        or not (old.state = 'running'
            or old.state in ('awaiting', 'approved') and exists (select from outdated_plan where request = old.id))
        or new.state not in ('awaiting', 'approved', 'refused') then
        raise exception 'request % cannot be planned anew from % to %', old.id, old.state, new.state using errcode = 'check_violation';
    end if;
    return new;
end $$;

create or replace function request_notice() returns trigger language plpgsql
set search_path = public, pg_temp as $$
begin
    insert into notice (request, revision, kind)
    select new.id, new.revision, kind from unnest(array[
        case when new.state = 'awaiting' then 'approvals' end,
        case when new.break_glass and new.state not in ('planned', 'refused') then 'break-glass' end,
        case when new.state = 'unknown' then 'unknown' end,
        case when new.state in ('succeeded', 'unverified', 'denied', 'expired', 'cancelled', 'failed', 'rolled_back') then 'result' end]) kind
    where kind is not null
    on conflict do nothing;
    return null;
end $$;

create or replace trigger request_moved after update of state on request for each row
    when (new.state <> old.state and (new.state in ('awaiting', 'unknown', 'unverified')
        or new.state in ('succeeded', 'denied', 'expired', 'cancelled', 'failed', 'rolled_back')
            and (new.decision ->> 'decision' = 'needs' or new.updated_at > new.created_at + interval '1 minute')))
    execute function request_notice();
