-- Each change of a cluster updates its run and its request three times.

-- True if sqlx can read this array as a list of texts.
create function is_list(list text[]) returns boolean language sql immutable
return list is null or array_ndims(list) = 1 and array_lower(list, 1) = 1 and array_position(list, null) is null;

-- Postgres parses and plans every check of a table again for each statement, but a function only once
-- for each connection. So these two tables have their checks in one function each. As in a check, a
-- condition that is null counts as met.
create function is_valid_run(u run) returns boolean language plpgsql immutable set search_path = public, pg_temp as $$
declare
    times timestamptz[] := array[u.lease_until, u.verify_until, u.queued_at, u.started_at, u.ended_at, u.waits_until,
        u.start_by, u.waits_since, u.due_at, u.at_work_since, u.undo_until];
begin
    return '0001-01-01 00:00+00' <= all (times) and '9999-12-30 22:00+00' >= all (times)
        and u.phase = any ('{act,verify,undo,done}')
        and (u.phase = 'done') = (u.ended_at is not null)
        and (u.phase <> 'verify' or u.verify_until is not null)
        and (u.phase <> 'undo' or u.undo_because is not null)
        and u.attempt >= 0 and u.token >= 0
        and (u.attempt > 0 or u.started_at is null and u.phase = any ('{act,done}'))
        and (u.worker is null) = (u.lease_until is null)
        and (u.worker is null
            or u.started_at is not null and u.ended_at is null and u.waits_for is null and not u.frees_target)
        and (u.waits_for is not null or u.due_at is null and u.waits_until is null)
        and u.progress_percent between 0 and 100
        and is_list(u.targets) and is_list(u.objects) and is_list(u.watched);
end $$;

create function is_valid_request(r request) returns boolean language plpgsql immutable set search_path = public, pg_temp as $$
declare
    times timestamptz[] := array[r.expires_at, r.created_at, r.updated_at, r.not_before];
    decision text := r.decision ->> 'decision';
begin
    return '0001-01-01 00:00+00' <= all (times) and '9999-12-30 22:00+00' >= all (times)
        and r.state = any ('{planned,awaiting,approved,running,verifying,succeeded,refused,denied,expired,cancelled,failed,rolled_back,unknown}')
        and (r.state = any ('{awaiting,approved}')) = (r.expires_at is not null)
        and (r.state <> 'planned' or r.dry_run)
        and (not r.dry_run or r.state = any ('{planned,refused}'))
        and (r.state = 'refused') = (decision = 'refuse')
        and (r.state <> all ('{awaiting,denied}') or decision = 'needs')
        and (r.approval_reason is null or decision <> 'allow')
        and (r.cancel is null or r.state = any ('{running,verifying,succeeded,cancelled,failed,rolled_back,unknown}'))
        and (r.not_before is null or not r.break_glass)
        and r.revision >= 1 and octet_length(r.digest) = 32
        and is_list(r.changes);
end $$;

do $$
declare
    one record;
begin
    for one in select conrelid::regclass as of_table, conname from pg_constraint
               where contype = 'c' and conrelid in ('run'::regclass, 'request'::regclass) loop
        execute format('alter table %s drop constraint %I', one.of_table, one.conname);
    end loop;
end $$;
-- The present rows have passed the same conditions.
alter table run add constraint run_is_valid check (is_valid_run(run)) not valid;
alter table request add constraint request_is_valid check (is_valid_request(request)) not valid;

-- Postgres also parses the condition of a trigger for each statement, unless that sets none of the
-- trigger's columns.
create or replace trigger request_approval_reason_guard before update of approval_reason on request for each row
    when (new.approval_reason is distinct from old.approval_reason) execute function request_approval_reason_guard();
create or replace trigger request_not_before_guard before update of not_before on request for each row
    when (new.not_before is distinct from old.not_before) execute function request_not_before_guard();
create or replace trigger request_deadline_guard before update of cancel, expires_at on request for each row
    when (old.cancel is not null and new.cancel is null
        or old.state = 'awaiting' and new.state = 'awaiting' and new.revision = old.revision
            and new.expires_at <> old.expires_at)
    execute function request_deadline_guard();
create or replace trigger run_gives_back before update of ended_at on run for each row
    when (old.ended_at is null and new.ended_at is not null) execute function temporary_change_guard();
create or replace trigger run_jump before update of token, attempt, lease_until on run for each row
    when (new.token > old.token + 1 or new.attempt > old.attempt + 1 or new.lease_until > now() + interval '1 hour')
    execute function refuse_jump();
create or replace trigger run_overlap_guard before update of started_at, frees_target on run for each row
    when (new.started_at is not null and new.ended_at is null and not new.frees_target
        and (old.started_at is null or old.frees_target))
    execute function run_overlap_guard();

-- An update needs no new index entries if it changes no indexed column, and its page has room.
drop index request_not_undone, request_unhealthy_undo;
create index request_failure on request (failure, created_at) where failure is not null;
alter table request set (fillfactor = 80);
alter table run set (fillfactor = 80);
alter table incident set (fillfactor = 80);

-- Each new request looks for open ones on the same objects. Most change only their target.
create index request_open on request ((case when cardinality(changes) > 1 then '' else target end))
    where expires_at is not null;
