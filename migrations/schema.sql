-- The schema after all migrations, for reading. `./dev queries` writes this file.
-- The rights of the serving role are GRANTS in ledger/src/schema.rs.

CREATE FUNCTION admit(of_card uuid, of_room text, of_incident uuid, critical boolean, moment timestamptz, places bigint, since timestamptz, news text, is_news boolean, summary_since timestamptz, new_summary uuid, reader text) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    posted boolean;
    folded_into uuid;
begin
    select is_posted into posted from admission
    where card = of_card and room = of_room and (is_posted or is_critical or not critical);
    if found then
        return posted;
    end if;
    perform pg_advisory_xact_lock(hashtext('petrel.room'), hashtext(of_room));
    select count(*) < places into posted from admission a join card c on c.id = a.card
    where room = of_room and is_posted and at > since and coalesce(starts_with(c.key, news), false) = is_news;
    if not posted then
        select summary into folded_into from admission
        where room = of_room and not is_posted and at > summary_since and summary is not null
        order by at desc limit 1;
        if not found then
            folded_into := new_summary;
            insert into card (id, is_summary) values (new_summary, true);
            insert into delivery (card, room, only_for, wanted) values (new_summary, of_room, reader, 1);
        end if;
    end if;
    insert into admission as a (card, room, incident, at, is_critical, is_posted, summary)
    values (of_card, of_room, of_incident, moment, critical, posted, folded_into)
    on conflict (card, room) do update
    set at = excluded.at, is_critical = excluded.is_critical, is_posted = a.is_posted or excluded.is_posted,
        summary = coalesce(excluded.summary, a.summary)
    returning is_posted into posted;
    return posted;
end $$;

CREATE FUNCTION attempt_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'healing % has ended, or another one is made of it', old.id using errcode = 'check_violation';
end $$;

CREATE FUNCTION breaker_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'the breaker of rule % at % is that of another one, or counts less than before', old.rule, old.group_key
        using errcode = 'check_violation';
end $$;

CREATE FUNCTION breaker_unblocked() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if not exists (select from entry where xid = pg_current_xact_id() and kind = 'rule.unblocked'
            and body ->> 'rule' = new.rule and body ->> 'group_key' = new.group_key) then
        raise exception 'nobody is on record for lifting the block of rule % at %', new.rule, new.group_key
            using errcode = 'check_violation';
    end if;
    return null;
end $$;

CREATE FUNCTION card_changed() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    update delivery set wanted = new.version, shown = least(shown, new.version - 1), attempts = 0,
        due_at = greatest(due_at, clock_timestamp()),
        -- The two times are equal if Petrel gave up at once, because a person blocks its messages.
        -- `failing_since` is normally null if Petrel gave up because people keep deleting the card.
        given_up_at = case when given_up_at > failing_since then null else given_up_at end
    where card = new.id;
    return null;
end $$;

CREATE TABLE attempt (
    id uuid NOT NULL,
    incident uuid NOT NULL,
    rule text NOT NULL,
    cluster text,
    doc json NOT NULL,
    at timestamptz NOT NULL,
    ended_at timestamptz,
    result text,
    signature text DEFAULT ''::text NOT NULL,
    CONSTRAINT attempt_check CHECK (((result IS NULL) = (ended_at IS NULL))),
    CONSTRAINT attempt_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE FUNCTION counted_attempts(of_cluster text, rules text[], since timestamptz, moment timestamptz) RETURNS SETOF attempt
    LANGUAGE sql STABLE
    AS $$
    select * from attempt
    where at > since and at < moment + interval '1 minute'
      and (cluster is not distinct from of_cluster or rule = any (rules))
$$;

CREATE FUNCTION end_watches() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    update run set watched = null, waits_for = null, waits_until = null, due_at = null
    where ended_at is null and watched is not null and id <> new.id
      and watched && (new.targets || new.objects || regexp_replace(new.target, '^drill ', ''));
    return null;
end $$;

CREATE FUNCTION event_is_new() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if exists (select from told where not exists (
            select from event where event.key = told.key and event.xmin = pg_current_xact_id()::xid)) then
        raise exception 'an event that was told before cannot wait again' using errcode = 'integrity_constraint_violation';
    end if;
    return null;
end $$;

CREATE FUNCTION event_words(message text) RETURNS tsvector
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN to_tsvector('simple'::regconfig, translate(message, '!"#$%&''()*+,-./:;<=>?@[\]^_`{|}~'::text, repeat(' '::text, 32)));

CREATE TABLE alert (
    fingerprint text NOT NULL,
    cluster text,
    name text NOT NULL,
    incident uuid,
    is_active boolean NOT NULL,
    settle_at timestamptz,
    began_at timestamptz,
    doc json NOT NULL,
    event json NOT NULL,
    at timestamptz NOT NULL,
    signature text DEFAULT ''::text NOT NULL,
    event_signature text DEFAULT ''::text NOT NULL,
    severity smallint DEFAULT 0 NOT NULL,
    source text,
    CONSTRAINT alert_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE FUNCTION first_alerts(id uuid) RETURNS SETOF alert
    LANGUAGE sql STABLE
    AS $$
    select * from alert where incident = id and is_active
    order by row_number() over (partition by name, severity order by began_at, fingerprint), began_at, fingerprint
    limit 20
$$;

CREATE FUNCTION forget_plan() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    delete from encrypted_plan
    where request = new.id
      and (revision < new.revision or new.state not in ('awaiting', 'approved', 'running', 'verifying'));
    return null;
end $$;

CREATE TABLE run (
    id uuid NOT NULL,
    request uuid NOT NULL,
    revision integer NOT NULL,
    target text NOT NULL,
    phase text NOT NULL,
    attempt integer DEFAULT 0 NOT NULL,
    token bigint DEFAULT 0 NOT NULL,
    worker text,
    lease_until timestamptz,
    verify_until timestamptz,
    undo_because text,
    progress text,
    queued_at timestamptz NOT NULL,
    started_at timestamptz,
    ended_at timestamptz,
    waits_for text,
    waits_until timestamptz,
    approval text NOT NULL,
    start_by timestamptz,
    waits_since timestamptz,
    due_at timestamptz,
    watch json,
    question json,
    frees_target boolean DEFAULT false NOT NULL,
    urgent boolean DEFAULT false NOT NULL,
    targets text[],
    at_work_since timestamptz,
    verified boolean DEFAULT false NOT NULL,
    verified_signature text,
    undo_cause text,
    undo_is_late boolean DEFAULT false NOT NULL,
    warnings text,
    warnings_namespace text,
    undo_until timestamptz,
    objects text[],
    digest bytea,
    question_signature text,
    watch_signature text,
    progress_percent smallint,
    signals json,
    watched text[]
)
WITH (fillfactor='80');

CREATE FUNCTION goes_first(other run, u run) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    select case
        -- `u` holds the target already.
        when u.started_at is not null and not u.frees_target then false
        when other.started_at is not null and not other.frees_target then true
        when other.waits_for is not null then false
        -- The order is: break-glass requests, runs that a person continues after one, all others.
        -- Runs of the same kind keep the order of the queue.
        else (not other.urgent, not other.frees_target, other.queued_at, other.id) < (not u.urgent, not u.frees_target, u.queued_at, u.id)
    end
$$;

CREATE FUNCTION hashed(text) RETURNS bytea
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $_$
    select int8send(octet_length(convert_to($1, 'UTF8'))) || convert_to($1, 'UTF8')
$_$;

CREATE FUNCTION identity_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'only a newer link can change or restore the link of %', old.actor
        using errcode = 'integrity_constraint_violation';
end $$;

CREATE FUNCTION incident_call() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into incident_call (incident) values (new.id)
    on conflict (incident) do update set due_at = clock_timestamp();
    return null;
end $$;

CREATE FUNCTION incident_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'incident % has ended and never changes', old.id using errcode = 'check_violation';
end $$;

CREATE FUNCTION is_list(list text[]) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    RETURN ((list IS NULL) OR ((array_ndims(list) = 1) AND (array_lower(list, 1) = 1) AND (array_position(list, NULL::text) IS NULL)));

CREATE TABLE request (
    id uuid NOT NULL,
    key text NOT NULL,
    actor text NOT NULL,
    person text NOT NULL,
    room text,
    line text NOT NULL,
    why text,
    action text NOT NULL,
    parameters json NOT NULL,
    cluster text NOT NULL,
    namespace text,
    kind text NOT NULL,
    name text NOT NULL,
    target text NOT NULL,
    break_glass boolean NOT NULL,
    dry_run boolean NOT NULL,
    revision integer NOT NULL,
    plan json NOT NULL,
    digest bytea NOT NULL,
    decision json NOT NULL,
    policy text NOT NULL,
    state text NOT NULL,
    note text,
    expires_at timestamptz,
    cancel text,
    created_at timestamptz NOT NULL,
    updated_at timestamptz NOT NULL,
    approval_reason text,
    ask_signature text NOT NULL,
    plan_signature text NOT NULL,
    cancel_signature text,
    not_before timestamptz,
    ticket text,
    success_signature text,
    failure text,
    outcome json,
    summary text DEFAULT ''::text NOT NULL,
    is_temporary boolean DEFAULT false NOT NULL,
    has_callback boolean DEFAULT false NOT NULL,
    changes text[],
    cancel_undoes boolean DEFAULT false NOT NULL
)
WITH (fillfactor='80');

CREATE FUNCTION is_valid_request(r request) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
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

CREATE FUNCTION is_valid_run(u run) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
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

CREATE FUNCTION keep_session() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if exists (select from session where id = old.id and expires_at > now())
        and not pg_has_role((select relowner from pg_class where oid = tg_relid), 'usage')
    then
        raise exception 'a row of % must stay until its session expires', tg_table_name
            using errcode = 'integrity_constraint_violation';
    end if;
    return old;
end $$;

CREATE FUNCTION last_recovery(gap_seconds double precision) RETURNS SETOF timestamptz
    LANGUAGE sql STABLE
    AS $$
    select case when at < now() - make_interval(secs => gap_seconds) then now() else recovered_at end from heartbeat
$$;

CREATE FUNCTION link_offer_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'the code for % was used', old.person using errcode = 'integrity_constraint_violation';
end $$;

CREATE FUNCTION lock_limits(of_cluster text, of_group text, of_rule text, breaker_revision bigint, rules text[], since timestamptz, moment timestamptz, attempts bigint, silences bigint, is_storm boolean) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    perform pg_advisory_xact_lock(hashtext('petrel.heal'), hashtext(coalesce(of_cluster, '')));
    return (select revision from breaker where rule = of_rule and group_key = of_group) is not distinct from breaker_revision
        and (attempts is null or attempts = (select count(*) from counted_attempts(of_cluster, rules, since, moment)))
        and (silences is null or silences = (select count(*) from silence where until > moment))
        and (is_storm is null or is_storm = exists (select from storm where cluster = of_cluster and is_active));
end $$;

CREATE FUNCTION next_runs(at timestamptz, most integer, keys text[], is_full boolean) RETURNS TABLE(request request, run run)
    LANGUAGE plpgsql ROWS 1
    SET enable_sort TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    AS $$
declare
    found_so_far bigint;
begin
    return query
    select r, u
    from run u join request r on r.id = u.request
    where u.lease_until < now() and r.state in ('approved', 'running', 'verifying')
      and not exists (select from encrypted_plan p where p.request = u.request and p.revision = u.revision and p.key <> all(keys))
    order by u.lease_until limit most
    for no key update of r, u skip locked;
    get diagnostics found_so_far = row_count;
    if found_so_far >= most then
        return;
    end if;
    return query
    select r, u
    from run u join request r on r.id = u.request
    where u.ended_at is null and u.lease_until is null and u.waits_for is null
      and (not is_full or u.urgent or u.started_at is not null)
      and r.state in ('approved', 'running', 'verifying') and (u.started_at is not null or r.expires_at > at)
      and not exists (select from encrypted_plan p where p.request = u.request and p.revision = u.revision and p.key <> all(keys))
      and not exists (
          select from run other
          where other.target = u.target and other.id <> u.id and other.ended_at is null and goes_first(other, u))
      -- Few runs have several targets, so the next two checks are fast.
      and not exists (
          select from run other
          where other.targets is not null and other.id <> u.id and other.ended_at is null
            and shares_target(other, u) and goes_first(other, u))
      and (u.targets is null or not exists (
          select from run other
          where other.target = any(u.targets) and other.id <> u.id and other.ended_at is null and goes_first(other, u)))
      and (u.urgent and u.started_at is null or not exists (
          select from run other
          where other.objects is not null and other.id <> u.id and other.ended_at is null
            and shares_object(other, u) and goes_first(other, u)))
      and (u.urgent and u.started_at is null or u.objects is null or not exists (
          select from run other
          where other.id <> u.id and other.ended_at is null and shares_object(other, u) and goes_first(other, u)))
    order by u.urgent desc, u.queued_at limit most - found_so_far
    for no key update of r, u skip locked;
end $$;

CREATE FUNCTION prune_dry_runs(older timestamptz, most bigint) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    old uuid;
    deleted bigint := 0;
begin
    for old in
        select r.id from request r
        where r.dry_run and r.created_at < older and not exists (select from card c where c.request = r.id)
        order by r.created_at
    loop
        exit when deleted = most;
        begin
            delete from request where id = old;
            deleted := deleted + 1;
        exception when foreign_key_violation then
            -- Keep this one, because other rows refer to it, such as a confirmation with a passkey.
            null;
        end;
    end loop;
    return deleted;
end $$;

CREATE FUNCTION record_link_code() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into issued_link_code values (new.code) on conflict do nothing;
    if not found then
        raise exception 'a change of the offer for % needs a new code', new.person
            using errcode = 'integrity_constraint_violation';
    end if;
    return null;
end $$;

CREATE FUNCTION record_passkey_deletion() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into passkey_deletion values (old.person, clock_timestamp())
        on conflict (person) do update set at = excluded.at;
    return null;
end $$;

CREATE FUNCTION redraw_conflicts() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    others uuid[] := array(select other from related_request where request = new.id and relation = 'conflicts');
begin
    if others <> '{}' then
        update card set version = version + 1
        where id in (select id from card where request = any (others) for no key update skip locked);
    end if;
    return null;
end $$;

CREATE FUNCTION refuse_change() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception '% of % is refused: the record is append-only', lower(tg_op), tg_table_name
        using errcode = 'integrity_constraint_violation';
end $$;

CREATE FUNCTION refuse_earlier_revision() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'an earlier revision of a row of % cannot be put back', tg_table_name
        using errcode = 'integrity_constraint_violation';
end $$;

CREATE FUNCTION refuse_jump() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'a row of % jumps too far', tg_table_name using errcode = 'check_violation';
end $$;

CREATE FUNCTION refuse_replay() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception '% of a row of % is refused: the same message could be handled again', lower(tg_op), tg_table_name
        using errcode = 'integrity_constraint_violation';
end $$;

CREATE FUNCTION refuse_unsigned() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'a row of % must be signed', tg_table_name using errcode = 'check_violation';
end $$;

CREATE FUNCTION request_approval_reason_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'what was asked in request % never changes', old.id using errcode = 'check_violation';
end $$;

CREATE FUNCTION request_deadline_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'the cancellation of request % and its time for votes never change', old.id
        using errcode = 'check_violation';
end $$;

CREATE FUNCTION request_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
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

CREATE FUNCTION request_not_before_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    raise exception 'the planned start of request % never changes', old.id using errcode = 'check_violation';
end $$;

CREATE FUNCTION request_notice() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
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

CREATE FUNCTION rotate_cluster_events(days integer) RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    SET lock_timeout TO '2s'
    AS $$
declare
    today date := (now() at time zone 'UTC')::date;
    first text := 'cluster_event_' || to_char(today - greatest(days, 1), 'YYYYMMDD');
    one record;
    dropped integer := 0;
begin
    perform pg_advisory_xact_lock(hashtext('petrel.cluster_events'));
    for one in
        select day::date, 'cluster_event_' || to_char(day, 'YYYYMMDD') as name
        from generate_series(today - 1, today + 7, interval '1 day') day
    loop
        if to_regclass(one.name) is null then
            execute format('create table %I partition of cluster_event for values from (%L) to (%L)', one.name, one.day, one.day + 1);
        end if;
    end loop;
    for one in select inhrelid::regclass::text as name from pg_inherits where inhparent = 'cluster_event'::regclass loop
        if one.name < first then
            execute format('drop table %I', one.name);
            dropped := dropped + 1;
        end if;
    end loop;
    return dropped;
end $$;

CREATE FUNCTION run_asks() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into notice (request, revision, kind) values (new.request, new.revision, 'question')
    on conflict (request, revision, kind) do update set posted_at = null, due_at = clock_timestamp();
    return null;
end $$;

CREATE FUNCTION run_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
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

CREATE FUNCTION run_overlap_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    cluster text := split_part(regexp_replace(new.target, '^drill ', ''), '/', 1);
    is_emergency boolean := new.urgent and old.started_at is null;
begin
    -- Runs with one target can start at the same time. A run with several targets waits until other
    -- claims in its cluster are committed.
    if new.targets is null and new.objects is null then
        perform pg_advisory_xact_lock_shared(hashtext('petrel.run'), hashtext(cluster));
    else
        perform pg_advisory_xact_lock(hashtext('petrel.run'), hashtext(cluster));
    end if;
    -- This statement has a new snapshot, so it sees the claims that were committed during the wait
    -- for the lock. It must not refuse a run that `next_runs` returns again, because workers repeat
    -- a refused claim immediately. So it ignores the objects of break-glass requests: `next_runs` can
    -- return one together with another run on the same object.
    if exists (
           select from run other
           where other.targets is not null and other.id <> new.id
             and other.started_at is not null and other.ended_at is null and not other.frees_target
             and (new.target = any(other.targets) or new.targets && other.targets))
       or exists (
           select from run other
           where other.target = any(new.targets) and other.id <> new.id
             and other.started_at is not null and other.ended_at is null and not other.frees_target)
       or not is_emergency and exists (
           select from run other
           where other.objects is not null and other.id <> new.id and not other.urgent and shares_object(other, new)
             and other.started_at is not null and other.ended_at is null and not other.frees_target)
       or not is_emergency and new.objects is not null and exists (
           select from run other
           where other.id <> new.id and not other.urgent and shares_object(other, new)
             and other.started_at is not null and other.ended_at is null and not other.frees_target) then
        raise exception 'another run holds a target of run %', new.id
            using errcode = 'unique_violation', constraint = 'run_one_per_target';
    end if;
    return new;
end $$;

CREATE FUNCTION seal_entries() RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    most integer := 20000;
    head record;
    entries text;
    entry record;
    sealed bigint;
    since pg_snapshot;
    seen pg_snapshot;
    cut bigint;
    link bytea;
    ids bigint[] := '{}';
    links bytea[] := '{}';
    count integer := 0;
begin
    -- A snapshot counts this transaction as finished. So an entry that it writes later would never be sealed.
    if pg_current_xact_id_if_assigned() is not null then
        raise exception 'seal_entries must be called before its transaction writes anything';
    end if;

    select s.last_seq, substring(s.hash from octet_length(s.hash) - 31) as hash, s.since, s.snapshot, s.cut, s.floor
    into head from seal s order by s.last_seq desc limit 1;
    if not found then
        select 0::bigint as last_seq, decode(repeat('00', 32), 'hex') as hash, '1:1:'::pg_snapshot as since,
            '1:1:'::pg_snapshot as snapshot, null::bigint as cut, 0::bigint as floor into head;
    end if;

    link := head.hash;
    loop
        if head.cut is not null then
            -- The last seal was full: the rest of what it could have held comes first.
            since := head.since;
            entries := format('select * from entry where id > %s and pg_visible_in_snapshot(xid, %L) and %s',
                head.cut, head.snapshot, unseen(head.since));
        else
            since := head.snapshot;
            -- `offset 0` keeps the planner from walking the primary key in search of a few new entries.
            entries := format('select * from entry where id > %s and %s offset 0', head.floor, unseen(head.snapshot));
            if pg_snapshot_xmax(pg_current_snapshot()) < pg_snapshot_xmax(head.snapshot) then
                -- The last seal has seen transactions that this server has not begun: the database was restored from a dump
                -- into a server that counts anew. Not sealed is what the last seal did not see, by the old count, and
                -- whatever has a larger id than all that is sealed. From here on the new count holds, above a floor of old
                -- ids. A batch of both counts cannot be cut, so there is no limit.
                select max(s.entry_id[cardinality(s.entry_id)]) into sealed from seal s;
                entries := format('select * from entry where id > %s and %s or id > %s', head.floor, unseen(head.snapshot), sealed);
                head.floor := greatest(sealed,
                    (select max(e.id) from entry e where e.xid >= pg_snapshot_xmax(pg_current_snapshot())));
                most := null;
            end if;
        end if;
        for entry in execute format(
            'select id, pg_current_snapshot() as now, sha256(''petrel.entry.v1''::bytea || int8send(id) || timestamptz_send(at)
                 || hashed(kind) || hashed(actor) || int8send(coalesce(octet_length(uuid_send(request)), 0))
                 || coalesce(uuid_send(request), '''') || hashed(body::text)) as leaf
             from (%s) e order by id limit %s', entries, coalesce((most + 1)::text, 'all'))
        loop
            if count = most then
                cut := ids[count];
                exit;
            end if;
            count := count + 1;
            link := sha256('petrel.link.v1'::bytea || int8send(head.last_seq + count) || link || entry.leaf);
            ids[count] := entry.id;
            links[count] := link;
            seen := entry.now;
        end loop;
        exit when count > 0 or head.cut is null;
        head.cut := null;
    end loop;
    if count = 0 then
        return 0;
    end if;

    insert into seal (last_seq, first_seq, prev_seq, prev_hash, entry_id, hash, since, snapshot, cut, floor)
    select head.last_seq + count, head.last_seq + 1, nullif(head.last_seq, 0), head.hash, ids, string_agg(u.link, '' order by nth),
        since, case when head.cut is null then seen else head.snapshot end, cut, head.floor
    from unnest(links) with ordinality as u (link, nth)
    on conflict do nothing;
    return case when found then count else 0 end;
end $$;

CREATE FUNCTION shares_object(a run, b run) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    select a.objects && (b.objects || b.targets || b.target)
        or b.objects && (a.targets || a.target) and not waits_for_job(a)
$$;

CREATE FUNCTION shares_target(a run, b run) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
    select a.target = b.target or a.target = any(b.targets) or b.target = any(a.targets) or a.targets && b.targets
$$;

CREATE FUNCTION skip_outdated_run() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    return case when exists (select from outdated_plan where request = new.request) then null else new end;
end $$;

CREATE FUNCTION step_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    if old.state <> 'intended'
       and not (old.state in ('failed', 'unknown') and new.state in ('intended', 'skipped', 'failed')) then
        raise exception 'step % of run % has ended as %', old.index, old.run, old.state using errcode = 'check_violation';
    end if;
    return new;
end $$;

CREATE FUNCTION storm_counts(of_cluster text, moment timestamptz, opened_since timestamptz, began_since timestamptz, enough bigint, many bigint) RETURNS TABLE(opened bigint, arrivals bigint, unhealthy bigint)
    LANGUAGE sql STABLE
    AS $$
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

CREATE FUNCTION temporary_change_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
declare
    request_id uuid := new.id;
begin
    if tg_table_name = 'run' then
        request_id := new.request;
    end if;
    if exists (select from temporary_change where request = request_id and ended_at is null) then
        raise exception 'request % has a temporary change to give back', request_id using errcode = 'check_violation';
    end if;
    return new;
end $$;

CREATE FUNCTION unsealed() RETURNS text
    LANGUAGE sql STABLE
    AS $$
    select coalesce((
        select format('(id > %s and (%s or %s))', floor, unseen(snapshot), case when cut is null then 'false'
            else format('id > %s and pg_visible_in_snapshot(xid, %L) and %s', cut, snapshot, unseen(since)) end)
        from seal order by last_seq desc limit 1), 'true')
$$;

CREATE FUNCTION unseen(snapshot pg_snapshot) RETURNS text
    LANGUAGE sql STABLE
    AS $$
    select format('(xid >= %L::xid8 or xid = any (%L::xid8[]))', pg_snapshot_xmax(snapshot),
        array(select pg_snapshot_xip(snapshot)))
$$;

CREATE FUNCTION use_passkey_id() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    insert into used_passkey_id values (new.id) on conflict do nothing;
    if found then
        return new;
    end if;
    return null;
end $$;

CREATE FUNCTION vote_guard() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'public', 'pg_temp'
    AS $$
begin
    perform from request r
    where r.id = new.request and r.revision = new.revision and r.digest = new.digest and r.person <> new.person
      and r.actor <> new.actor and r.state = 'awaiting'
      and not exists (select from vote v where v.request = r.id and v.revision = r.revision and v.actor = new.actor);
    if not found then
        raise exception 'this vote on request % does not count', new.request using errcode = 'check_violation';
    end if;
    return new;
end $$;

CREATE FUNCTION waits_for_job(u run) RETURNS boolean
    LANGUAGE sql STABLE
    SET search_path TO 'public', 'pg_temp'
    AS $$
    select exists (
        select from run job join request r on r.id = job.request
        where job.target = u.target and job.ended_at is null and job.phase = 'verify' and r.action = 'run-job')
$$;

CREATE TABLE accepted_finding (
    cluster text NOT NULL,
    finding text NOT NULL,
    doc json NOT NULL,
    until timestamptz NOT NULL,
    signature text NOT NULL,
    CONSTRAINT accepted_finding_until_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE admission (
    card uuid NOT NULL,
    room text NOT NULL,
    incident uuid NOT NULL,
    at timestamptz NOT NULL,
    is_critical boolean NOT NULL,
    is_posted boolean NOT NULL,
    summary uuid,
    CONSTRAINT admission_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE answer (
    request uuid NOT NULL,
    question text NOT NULL,
    person text NOT NULL,
    actor text NOT NULL,
    groups text[] NOT NULL,
    choice text NOT NULL,
    reason text,
    at timestamptz NOT NULL,
    signature text NOT NULL,
    CONSTRAINT answer_choice_check CHECK ((choice = ANY (ARRAY['approve'::text, 'deny'::text, 'retry'::text, 'skip'::text, 'undo'::text]))),
    CONSTRAINT answer_groups_check CHECK (((array_ndims(groups) = 1) AND (array_lower(groups, 1) = 1) AND (array_position(groups, NULL::text) IS NULL))),
    CONSTRAINT answer_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE audit_position (
    receiver text NOT NULL,
    seq bigint NOT NULL,
    signature text NOT NULL
);

CREATE TABLE breaker (
    rule text NOT NULL,
    group_key text NOT NULL,
    cluster text,
    doc json NOT NULL,
    blocked_at timestamptz,
    revision bigint DEFAULT 0 NOT NULL,
    signature text DEFAULT ''::text NOT NULL,
    CONSTRAINT breaker_doc_check CHECK (((doc ->> 'ineffective'::text) ~ '^[0-9]{1,9}$'::text)),
    CONSTRAINT breaker_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE card (
    id uuid NOT NULL,
    request uuid,
    content json,
    key text,
    version bigint DEFAULT 1 NOT NULL,
    incident uuid,
    is_summary boolean DEFAULT false NOT NULL,
    CONSTRAINT card_check1 CHECK (((content IS NULL) = (key IS NULL))),
    CONSTRAINT card_check2 CHECK (((content IS NULL) OR (version = 1))),
    CONSTRAINT card_subject CHECK (((content IS NULL) = ((num_nonnulls(request, incident) > 0) OR is_summary)))
);

CREATE TABLE chart (
    id text NOT NULL,
    person text NOT NULL,
    archive bytea NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT chart_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE claim_user (
    cluster text NOT NULL,
    namespace text NOT NULL,
    claim text NOT NULL,
    owner text NOT NULL,
    until timestamptz NOT NULL,
    CONSTRAINT claim_user_until_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE cluster_event (
    day date NOT NULL,
    series uuid NOT NULL,
    cluster text NOT NULL,
    namespace text NOT NULL,
    kind text NOT NULL,
    name text NOT NULL,
    family text NOT NULL,
    reason text NOT NULL,
    message text NOT NULL,
    warning boolean NOT NULL,
    times integer NOT NULL,
    first timestamptz NOT NULL,
    last timestamptz NOT NULL,
    CONSTRAINT cluster_event_check CHECK (/* each time is in the years 1 to 9999 */)
)
PARTITION BY RANGE (day);

CREATE TABLE delivery (
    card uuid NOT NULL,
    room text NOT NULL,
    platform text GENERATED ALWAYS AS (split_part(room, ':'::text, 1)) STORED NOT NULL,
    only_for text,
    wanted bigint NOT NULL,
    shown bigint DEFAULT 0 NOT NULL,
    message text,
    due_at timestamptz DEFAULT clock_timestamp() NOT NULL,
    worker text,
    token bigint DEFAULT 0 NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    error text,
    reposted boolean DEFAULT false NOT NULL,
    failing_since timestamptz,
    given_up_at timestamptz,
    unposted_token bigint DEFAULT 0 NOT NULL,
    CONSTRAINT delivery_check1 CHECK (((shown = 0) OR (message IS NOT NULL))),
    CONSTRAINT delivery_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE drill (
    request uuid NOT NULL,
    key text NOT NULL,
    doc json NOT NULL,
    ended_at timestamptz NOT NULL,
    CONSTRAINT drill_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE encrypted_plan (
    request uuid NOT NULL,
    revision integer NOT NULL,
    key text NOT NULL,
    plan bytea NOT NULL
);

CREATE TABLE ended_session (
    id text NOT NULL,
    expires_at timestamptz NOT NULL,
    CONSTRAINT ended_session_expires_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE entry (
    id bigint NOT NULL,
    xid xid8 DEFAULT pg_current_xact_id() NOT NULL,
    at timestamptz NOT NULL,
    kind text NOT NULL,
    actor text NOT NULL,
    request uuid,
    body json NOT NULL,
    CONSTRAINT entry_actor_check CHECK ((actor <> ''::text)),
    CONSTRAINT entry_kind_check CHECK ((kind <> ''::text)),
    CONSTRAINT entry_times CHECK (/* each time is in the years 1 to 9999 */)
);

ALTER TABLE entry ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME entry_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE event (
    key text NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT event_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE event_waiting (
    id bigint NOT NULL,
    intake text NOT NULL,
    body json NOT NULL,
    at timestamptz NOT NULL,
    key text NOT NULL,
    signature text NOT NULL,
    CONSTRAINT event_waiting_times CHECK (/* each time is in the years 1 to 9999 */)
);

ALTER TABLE event_waiting ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME event_waiting_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE gateway_session (
    application text NOT NULL,
    session text NOT NULL,
    bot text NOT NULL,
    url text,
    seq bigint,
    signature text NOT NULL
);

CREATE TABLE heartbeat (
    is_only_row boolean DEFAULT true NOT NULL,
    at timestamptz NOT NULL,
    recovered_at timestamptz,
    CONSTRAINT heartbeat_at_check CHECK (((at >= '1970-01-01 00:00:00+00'::timestamptz) AND (at <= '9999-01-01 00:00:00+00'::timestamptz))),
    CONSTRAINT heartbeat_is_only_row_check CHECK (is_only_row),
    CONSTRAINT heartbeat_recovered_at_check CHECK (((recovered_at >= '1970-01-01 00:00:00+00'::timestamptz) AND (recovered_at <= '9999-01-01 00:00:00+00'::timestamptz)))
);

CREATE TABLE hold (
    is_only_row boolean DEFAULT true NOT NULL,
    since timestamptz NOT NULL,
    evidence json NOT NULL,
    CONSTRAINT hold_is_only_row_check CHECK (is_only_row),
    CONSTRAINT hold_since_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE identity (
    actor text NOT NULL,
    person text NOT NULL,
    by_actor text NOT NULL,
    linked_at timestamptz NOT NULL,
    unlinked_at timestamptz,
    signature text NOT NULL,
    CONSTRAINT identity_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE inbox (
    id uuid NOT NULL,
    key text NOT NULL,
    actor text NOT NULL,
    room text NOT NULL,
    event json NOT NULL,
    at timestamptz NOT NULL,
    worker text NOT NULL,
    token bigint DEFAULT 1 NOT NULL,
    due_at timestamptz NOT NULL,
    handled_at timestamptz,
    reply_to text,
    error text,
    process text,
    signature text NOT NULL,
    CONSTRAINT inbox_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE incident (
    id uuid NOT NULL,
    group_key text NOT NULL,
    cluster text,
    doc json NOT NULL,
    handling json NOT NULL,
    request uuid,
    request_state text,
    opened_at timestamptz NOT NULL,
    ended_at timestamptz,
    due_at timestamptz NOT NULL,
    revision bigint DEFAULT 0 NOT NULL,
    signature text DEFAULT ''::text NOT NULL,
    namespace text,
    severity smallint DEFAULT 0 NOT NULL,
    began_at timestamptz,
    taken_by text[] DEFAULT '{}'::text[] NOT NULL,
    cause_key text,
    CONSTRAINT incident_began_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT incident_taken_by_check CHECK (((array_ndims(taken_by) = 1) AND (array_lower(taken_by, 1) = 1) AND (array_position(taken_by, NULL::text) IS NULL))),
    CONSTRAINT incident_times CHECK (/* each time is in the years 1 to 9999 */)
)
WITH (fillfactor='80');

CREATE TABLE incident_call (
    incident uuid NOT NULL,
    due_at timestamptz DEFAULT clock_timestamp() NOT NULL,
    page text,
    sent text,
    paged_at timestamptz,
    sent_at timestamptz,
    CONSTRAINT incident_call_due_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT incident_call_paged_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT incident_call_sent_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE inspected (
    cluster text NOT NULL,
    check_name text NOT NULL,
    doc json NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT inspected_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE investigation (
    key text NOT NULL,
    incident uuid NOT NULL,
    actor text NOT NULL,
    room text,
    asked_at timestamptz NOT NULL,
    due_at timestamptz,
    tokens bigint DEFAULT 0 NOT NULL,
    cost double precision DEFAULT 0 NOT NULL,
    card text,
    signature text NOT NULL,
    CONSTRAINT investigation_asked_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT investigation_check CHECK (((due_at IS NULL) = (card IS NOT NULL))),
    CONSTRAINT investigation_due_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE issued_link_code (
    code bytea NOT NULL
);

CREATE TABLE known_object (
    cluster text NOT NULL,
    kind text NOT NULL,
    namespace text,
    name text NOT NULL,
    uid uuid NOT NULL,
    owner text,
    labels jsonb NOT NULL,
    images text[] NOT NULL,
    details jsonb NOT NULL,
    created_at timestamptz NOT NULL,
    changed_at timestamptz NOT NULL,
    gone_at timestamptz,
    digest bigint NOT NULL,
    CONSTRAINT known_object_changed_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT known_object_created_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT known_object_gone_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT known_object_images_check CHECK (((array_ndims(images) = 1) AND (array_lower(images, 1) = 1) AND (array_position(images, NULL::text) IS NULL)))
);

CREATE TABLE layered_object (
    cluster text NOT NULL,
    object text NOT NULL,
    namespace text,
    requests uuid[] NOT NULL,
    layers json NOT NULL
);

CREATE TABLE lease (
    name text NOT NULL,
    holder text NOT NULL,
    epoch bigint NOT NULL,
    until timestamptz NOT NULL,
    process text,
    CONSTRAINT lease_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE link_attempt (
    actor text NOT NULL,
    failures integer NOT NULL,
    since timestamptz NOT NULL,
    CONSTRAINT link_attempt_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE link_offer (
    person text NOT NULL,
    actor text NOT NULL,
    room text,
    key text NOT NULL,
    code bytea NOT NULL,
    expires_at timestamptz NOT NULL,
    used_by text,
    used_at timestamptz,
    signature text NOT NULL,
    CONSTRAINT link_offer_check CHECK (((used_by IS NULL) = (used_at IS NULL))),
    CONSTRAINT link_offer_code_check CHECK ((octet_length(code) = 32)),
    CONSTRAINT link_offer_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE load_day (
    cluster text NOT NULL,
    workload text NOT NULL,
    day timestamptz NOT NULL,
    samples bytea NOT NULL,
    CONSTRAINT load_day_day_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE load_period (
    cluster text NOT NULL,
    since timestamptz NOT NULL,
    until timestamptz NOT NULL,
    CONSTRAINT load_period_since_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT load_period_until_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE load_summary (
    cluster text NOT NULL,
    workload text NOT NULL,
    since timestamptz NOT NULL,
    until timestamptz NOT NULL,
    doc text NOT NULL,
    CONSTRAINT load_summary_since_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT load_summary_until_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE log_agent (
    cluster text NOT NULL,
    node text NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT log_agent_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE log_memory (
    intake text NOT NULL,
    log text NOT NULL,
    doc json NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT log_memory_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE log_messages (
    workload text NOT NULL,
    doc json NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT log_messages_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE notice (
    request uuid NOT NULL,
    revision integer NOT NULL,
    kind text NOT NULL,
    due_at timestamptz DEFAULT clock_timestamp() NOT NULL,
    posted_at timestamptz,
    CONSTRAINT notice_kind_check CHECK ((kind = ANY (ARRAY['approvals'::text, 'break-glass'::text, 'unknown'::text, 'question'::text, 'result'::text, 'ending'::text]))),
    CONSTRAINT notice_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE object_version (
    cluster text NOT NULL,
    kind text NOT NULL,
    namespace text NOT NULL,
    name text NOT NULL,
    number integer NOT NULL,
    at timestamptz NOT NULL,
    manager text NOT NULL,
    request uuid,
    changes text[] NOT NULL,
    config json NOT NULL,
    accepted_by text,
    accept_signature text,
    signature text,
    changed_fields text[],
    approved json,
    CONSTRAINT object_version_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT object_version_changes_check CHECK (((array_ndims(changes) = 1) AND (array_lower(changes, 1) = 1) AND (array_position(changes, NULL::text) IS NULL))),
    CONSTRAINT object_version_number_check CHECK ((number > 0))
);

CREATE TABLE objective (
    cluster text NOT NULL,
    name text NOT NULL,
    doc json NOT NULL,
    at timestamptz NOT NULL,
    signature text NOT NULL,
    CONSTRAINT objective_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE outdated_plan (
    request uuid NOT NULL
);

CREATE TABLE passkey (
    id text NOT NULL,
    person text NOT NULL,
    key bytea NOT NULL,
    counter bigint NOT NULL,
    added_at timestamptz NOT NULL,
    signature text NOT NULL,
    CONSTRAINT passkey_added_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE passkey_deletion (
    person text NOT NULL,
    at timestamptz NOT NULL,
    CONSTRAINT passkey_deletion_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE picture (
    id uuid NOT NULL,
    alt text NOT NULL,
    svg text NOT NULL,
    png bytea NOT NULL,
    at timestamptz NOT NULL,
    guard json NOT NULL,
    CONSTRAINT picture_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE pull_request (
    request uuid NOT NULL,
    repository text NOT NULL,
    number bigint NOT NULL,
    url text NOT NULL,
    state text NOT NULL,
    opened_at timestamptz NOT NULL,
    due_at timestamptz,
    signature text NOT NULL,
    base text,
    CONSTRAINT pull_request_check CHECK (((state = 'open'::text) = (due_at IS NOT NULL))),
    CONSTRAINT pull_request_due_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT pull_request_opened_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT pull_request_state_check CHECK ((state = ANY (ARRAY['open'::text, 'merged'::text, 'closed'::text])))
);

CREATE TABLE related_request (
    request uuid NOT NULL,
    other uuid NOT NULL,
    relation text NOT NULL,
    CONSTRAINT related_request_relation_check CHECK ((relation = ANY (ARRAY['replaces'::text, 'replaced_by'::text, 'follows'::text, 'followed_by'::text, 'conflicts'::text, 'overrides'::text, 'overridden_by'::text, 'undoes'::text, 'undone_by'::text])))
);

CREATE TABLE release_history (
    cluster text NOT NULL,
    uid uuid NOT NULL,
    doc json NOT NULL
);

CREATE TABLE room_message (
    id bigint NOT NULL,
    room text NOT NULL,
    author text,
    only_for text,
    text text,
    card json,
    card_id uuid,
    request uuid,
    key text,
    token bigint DEFAULT 0 NOT NULL,
    at timestamptz NOT NULL,
    edited_at timestamptz,
    guard json,
    signature text,
    CONSTRAINT room_message_check CHECK (((author IS NULL) = (text IS NULL))),
    CONSTRAINT room_message_check1 CHECK (((text IS NULL) = (card IS NOT NULL))),
    CONSTRAINT room_message_check2 CHECK (((card IS NULL) = (card_id IS NULL))),
    CONSTRAINT room_message_check3 CHECK (((text IS NULL) = (key IS NULL))),
    CONSTRAINT room_message_times CHECK (/* each time is in the years 1 to 9999 */)
);

ALTER TABLE room_message ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME room_message_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE room_read (
    reader text NOT NULL,
    room text NOT NULL,
    message bigint NOT NULL
);

CREATE TABLE seal (
    last_seq bigint NOT NULL,
    first_seq bigint NOT NULL,
    prev_seq bigint,
    prev_hash bytea NOT NULL,
    entry_id bigint[] NOT NULL,
    hash bytea NOT NULL,
    since pg_snapshot NOT NULL,
    snapshot pg_snapshot NOT NULL,
    cut bigint,
    floor bigint NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    sealed_at timestamptz DEFAULT clock_timestamp() NOT NULL,
    CONSTRAINT seal_check CHECK ((first_seq = (COALESCE(prev_seq, (0)::bigint) + 1))),
    CONSTRAINT seal_check1 CHECK ((last_seq = ((first_seq + cardinality(entry_id)) - 1))),
    CONSTRAINT seal_check2 CHECK ((octet_length(hash) = (32 * cardinality(entry_id)))),
    CONSTRAINT seal_entry_id_check CHECK ((array_ndims(entry_id) = 1)),
    CONSTRAINT seal_prev_hash_check CHECK ((octet_length(prev_hash) = 32)),
    CONSTRAINT seal_times CHECK (/* each time is in the years 1 to 9999 */)
);
ALTER TABLE ONLY seal ALTER COLUMN hash SET STORAGE EXTERNAL;

CREATE TABLE session (
    id text NOT NULL,
    actor text NOT NULL,
    groups text[] NOT NULL,
    expires_at timestamptz NOT NULL,
    signature text NOT NULL,
    token text,
    CONSTRAINT session_expires_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT session_groups_check CHECK (((array_ndims(groups) = 1) AND (array_lower(groups, 1) = 1) AND (array_position(groups, NULL::text) IS NULL)))
);

CREATE TABLE silence (
    id uuid NOT NULL,
    doc json NOT NULL,
    until timestamptz NOT NULL,
    signature text DEFAULT ''::text NOT NULL,
    CONSTRAINT silence_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE standing_plan (
    request uuid NOT NULL,
    workload text NOT NULL,
    cluster text NOT NULL,
    began_at timestamptz NOT NULL,
    terms json NOT NULL,
    state json NOT NULL,
    ended_at timestamptz,
    signature text NOT NULL,
    CONSTRAINT standing_plan_began_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT standing_plan_ended_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE step (
    run uuid NOT NULL,
    phase text NOT NULL,
    index integer NOT NULL,
    state text NOT NULL,
    intent json NOT NULL,
    outcome json,
    intended_at timestamptz NOT NULL,
    ended_at timestamptz,
    signature text,
    CONSTRAINT step_check CHECK (((state = 'intended'::text) = (ended_at IS NULL))),
    CONSTRAINT step_check1 CHECK (((state = 'intended'::text) = (outcome IS NULL))),
    CONSTRAINT step_index_check CHECK ((index >= 0)),
    CONSTRAINT step_phase_check CHECK ((phase = ANY (ARRAY['act'::text, 'undo'::text, 'stop'::text]))),
    CONSTRAINT step_state_check CHECK ((state = ANY (ARRAY['intended'::text, 'done'::text, 'failed'::text, 'unknown'::text, 'skipped'::text]))),
    CONSTRAINT step_times CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE storm (
    cluster text NOT NULL,
    doc json NOT NULL,
    is_active boolean NOT NULL,
    signature text DEFAULT ''::text NOT NULL
);

CREATE TABLE temporary_change (
    run uuid NOT NULL,
    request uuid NOT NULL,
    began_at timestamptz NOT NULL,
    ends_at timestamptz,
    way_back json,
    ended_by text,
    ended_at timestamptz,
    signature text NOT NULL,
    CONSTRAINT temporary_change_began_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT temporary_change_ended_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT temporary_change_ends_at_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE unknown_identity (
    kind text NOT NULL,
    actor text NOT NULL,
    address text NOT NULL,
    hour timestamptz NOT NULL,
    count bigint NOT NULL,
    first json NOT NULL,
    CONSTRAINT unknown_identity_hour_check CHECK (/* each time is in the years 1 to 9999 */)
);

CREATE TABLE used_passkey_id (
    id text NOT NULL
);

CREATE TABLE vote (
    request uuid NOT NULL,
    revision integer NOT NULL,
    person text NOT NULL,
    actor text NOT NULL,
    groups text[] NOT NULL,
    verdict text NOT NULL,
    digest bytea NOT NULL,
    reason text,
    typed text,
    at timestamptz NOT NULL,
    signature text NOT NULL,
    CONSTRAINT vote_groups_check CHECK (((array_ndims(groups) = 1) AND (array_lower(groups, 1) = 1) AND (array_position(groups, NULL::text) IS NULL))),
    CONSTRAINT vote_times CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT vote_verdict_check CHECK ((verdict = ANY (ARRAY['approve'::text, 'deny'::text])))
);

CREATE TABLE watched_cluster (
    cluster text NOT NULL,
    at timestamptz NOT NULL,
    missing text[] NOT NULL,
    CONSTRAINT watched_cluster_at_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT watched_cluster_missing_check CHECK (((array_ndims(missing) = 1) AND (array_lower(missing, 1) = 1) AND (array_position(missing, NULL::text) IS NULL)))
);

CREATE TABLE workload_watch (
    cluster text NOT NULL,
    namespace text NOT NULL,
    kind text NOT NULL,
    name text NOT NULL,
    began timestamptz NOT NULL,
    changed_at timestamptz NOT NULL,
    occasion text NOT NULL,
    due_at timestamptz,
    progress json DEFAULT '{}'::json NOT NULL,
    CONSTRAINT workload_watch_check CHECK (/* each time is in the years 1 to 9999 */),
    CONSTRAINT workload_watch_occasion_check CHECK ((occasion = ANY (ARRAY['release'::text, 'restart'::text, 'configuration'::text, 'errors'::text])))
);

ALTER TABLE ONLY accepted_finding
    ADD CONSTRAINT accepted_finding_pkey PRIMARY KEY (cluster, finding);

ALTER TABLE ONLY admission
    ADD CONSTRAINT admission_pkey PRIMARY KEY (card, room);

ALTER TABLE ONLY alert
    ADD CONSTRAINT alert_pkey PRIMARY KEY (fingerprint);

ALTER TABLE ONLY answer
    ADD CONSTRAINT answer_pkey PRIMARY KEY (request, question, person);

ALTER TABLE ONLY attempt
    ADD CONSTRAINT attempt_pkey PRIMARY KEY (id);

ALTER TABLE attempt
    ADD CONSTRAINT attempt_signed CHECK ((signature <> ''::text)) NOT VALID;

ALTER TABLE ONLY audit_position
    ADD CONSTRAINT audit_position_pkey PRIMARY KEY (receiver);

ALTER TABLE ONLY breaker
    ADD CONSTRAINT breaker_pkey PRIMARY KEY (rule, group_key);

ALTER TABLE breaker
    ADD CONSTRAINT breaker_signed CHECK ((signature <> ''::text)) NOT VALID;

ALTER TABLE ONLY card
    ADD CONSTRAINT card_incident_key UNIQUE (incident);

ALTER TABLE ONLY card
    ADD CONSTRAINT card_key_key UNIQUE (key);

ALTER TABLE ONLY card
    ADD CONSTRAINT card_pkey PRIMARY KEY (id);

ALTER TABLE ONLY card
    ADD CONSTRAINT card_request_key UNIQUE (request);

ALTER TABLE ONLY chart
    ADD CONSTRAINT chart_pkey PRIMARY KEY (id);

ALTER TABLE ONLY claim_user
    ADD CONSTRAINT claim_user_pkey PRIMARY KEY (cluster, namespace, claim);

ALTER TABLE ONLY cluster_event
    ADD CONSTRAINT cluster_event_pkey PRIMARY KEY (day, series);

ALTER TABLE ONLY delivery
    ADD CONSTRAINT delivery_pkey PRIMARY KEY (card, room);

ALTER TABLE ONLY drill
    ADD CONSTRAINT drill_pkey PRIMARY KEY (request);

ALTER TABLE ONLY encrypted_plan
    ADD CONSTRAINT encrypted_plan_pkey PRIMARY KEY (request, revision);

ALTER TABLE ONLY ended_session
    ADD CONSTRAINT ended_session_pkey PRIMARY KEY (id);

ALTER TABLE ONLY entry
    ADD CONSTRAINT entry_pkey PRIMARY KEY (id);

ALTER TABLE entry
    ADD CONSTRAINT entry_size CHECK (((((octet_length(kind))::bigint + octet_length(actor)) + octet_length((body)::text)) <= ((128 * 1024) * 1024))) NOT VALID;

ALTER TABLE ONLY event
    ADD CONSTRAINT event_pkey PRIMARY KEY (key);

ALTER TABLE ONLY event_waiting
    ADD CONSTRAINT event_waiting_pkey PRIMARY KEY (id);

ALTER TABLE ONLY gateway_session
    ADD CONSTRAINT gateway_session_pkey PRIMARY KEY (application);

ALTER TABLE ONLY heartbeat
    ADD CONSTRAINT heartbeat_pkey PRIMARY KEY (is_only_row);

ALTER TABLE ONLY hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (is_only_row);

ALTER TABLE ONLY identity
    ADD CONSTRAINT identity_pkey PRIMARY KEY (actor);

ALTER TABLE ONLY inbox
    ADD CONSTRAINT inbox_key_key UNIQUE (key);

ALTER TABLE ONLY inbox
    ADD CONSTRAINT inbox_pkey PRIMARY KEY (id);

ALTER TABLE ONLY incident_call
    ADD CONSTRAINT incident_call_pkey PRIMARY KEY (incident);

ALTER TABLE ONLY incident
    ADD CONSTRAINT incident_pkey PRIMARY KEY (id);

ALTER TABLE incident
    ADD CONSTRAINT incident_signed CHECK ((signature <> ''::text)) NOT VALID;

ALTER TABLE ONLY inspected
    ADD CONSTRAINT inspected_pkey PRIMARY KEY (cluster, check_name);

ALTER TABLE ONLY investigation
    ADD CONSTRAINT investigation_pkey PRIMARY KEY (key);

ALTER TABLE ONLY issued_link_code
    ADD CONSTRAINT issued_link_code_pkey PRIMARY KEY (code);

ALTER TABLE ONLY known_object
    ADD CONSTRAINT known_object_pkey PRIMARY KEY (cluster, uid);

ALTER TABLE ONLY layered_object
    ADD CONSTRAINT layered_object_pkey PRIMARY KEY (cluster, object);

ALTER TABLE ONLY lease
    ADD CONSTRAINT lease_pkey PRIMARY KEY (name);

ALTER TABLE ONLY link_attempt
    ADD CONSTRAINT link_attempt_pkey PRIMARY KEY (actor);

ALTER TABLE ONLY link_offer
    ADD CONSTRAINT link_offer_code_key UNIQUE (code);

ALTER TABLE ONLY link_offer
    ADD CONSTRAINT link_offer_pkey PRIMARY KEY (person);

ALTER TABLE ONLY load_day
    ADD CONSTRAINT load_day_pkey PRIMARY KEY (cluster, workload, day);

ALTER TABLE ONLY load_period
    ADD CONSTRAINT load_period_pkey PRIMARY KEY (cluster);

ALTER TABLE ONLY load_summary
    ADD CONSTRAINT load_summary_pkey PRIMARY KEY (cluster, workload);

ALTER TABLE ONLY log_agent
    ADD CONSTRAINT log_agent_pkey PRIMARY KEY (cluster, node);

ALTER TABLE ONLY log_memory
    ADD CONSTRAINT log_memory_pkey PRIMARY KEY (intake, log);

ALTER TABLE ONLY log_messages
    ADD CONSTRAINT log_messages_pkey PRIMARY KEY (workload);

ALTER TABLE ONLY notice
    ADD CONSTRAINT notice_pkey PRIMARY KEY (request, revision, kind);

ALTER TABLE object_version
    ADD CONSTRAINT object_version_changed_fields CHECK (((array_ndims(changed_fields) = 1) AND (array_lower(changed_fields, 1) = 1) AND (array_position(changed_fields, NULL::text) IS NULL))) NOT VALID;

ALTER TABLE ONLY object_version
    ADD CONSTRAINT object_version_pkey PRIMARY KEY (cluster, kind, namespace, name, number);

ALTER TABLE ONLY objective
    ADD CONSTRAINT objective_pkey PRIMARY KEY (cluster, name);

ALTER TABLE ONLY outdated_plan
    ADD CONSTRAINT outdated_plan_pkey PRIMARY KEY (request);

ALTER TABLE ONLY passkey_deletion
    ADD CONSTRAINT passkey_deletion_pkey PRIMARY KEY (person);

ALTER TABLE ONLY passkey
    ADD CONSTRAINT passkey_pkey PRIMARY KEY (id);

ALTER TABLE ONLY picture
    ADD CONSTRAINT picture_pkey PRIMARY KEY (id);

ALTER TABLE ONLY pull_request
    ADD CONSTRAINT pull_request_pkey PRIMARY KEY (request);

ALTER TABLE ONLY related_request
    ADD CONSTRAINT related_request_pkey PRIMARY KEY (request, other, relation);

ALTER TABLE ONLY release_history
    ADD CONSTRAINT release_history_pkey PRIMARY KEY (cluster, uid);

ALTER TABLE request
    ADD CONSTRAINT request_is_valid CHECK (is_valid_request(request.*)) NOT VALID;

ALTER TABLE ONLY request
    ADD CONSTRAINT request_key_key UNIQUE (key);

ALTER TABLE ONLY request
    ADD CONSTRAINT request_pkey PRIMARY KEY (id);

ALTER TABLE ONLY room_message
    ADD CONSTRAINT room_message_card_id_room_key UNIQUE (card_id, room);

ALTER TABLE ONLY room_message
    ADD CONSTRAINT room_message_key_key UNIQUE (key);

ALTER TABLE ONLY room_message
    ADD CONSTRAINT room_message_pkey PRIMARY KEY (id);

ALTER TABLE room_message
    ADD CONSTRAINT room_message_signed CHECK (((card IS NULL) OR (signature IS NOT NULL))) NOT VALID;

ALTER TABLE ONLY room_read
    ADD CONSTRAINT room_read_pkey PRIMARY KEY (reader, room);

ALTER TABLE run
    ADD CONSTRAINT run_is_valid CHECK (is_valid_run(run.*)) NOT VALID;

ALTER TABLE ONLY run
    ADD CONSTRAINT run_pkey PRIMARY KEY (id);

ALTER TABLE ONLY run
    ADD CONSTRAINT run_request_revision_key UNIQUE (request, revision);

ALTER TABLE ONLY seal
    ADD CONSTRAINT seal_first_seq_key UNIQUE (first_seq);

ALTER TABLE ONLY seal
    ADD CONSTRAINT seal_pkey PRIMARY KEY (last_seq);

ALTER TABLE ONLY session
    ADD CONSTRAINT session_pkey PRIMARY KEY (id);

ALTER TABLE ONLY silence
    ADD CONSTRAINT silence_pkey PRIMARY KEY (id);

ALTER TABLE silence
    ADD CONSTRAINT silence_signed CHECK ((signature <> ''::text)) NOT VALID;

ALTER TABLE ONLY standing_plan
    ADD CONSTRAINT standing_plan_pkey PRIMARY KEY (request, workload);

ALTER TABLE ONLY step
    ADD CONSTRAINT step_pkey PRIMARY KEY (run, phase, index);

ALTER TABLE ONLY storm
    ADD CONSTRAINT storm_pkey PRIMARY KEY (cluster);

ALTER TABLE ONLY temporary_change
    ADD CONSTRAINT temporary_change_pkey PRIMARY KEY (run);

ALTER TABLE ONLY unknown_identity
    ADD CONSTRAINT unknown_identity_pkey PRIMARY KEY (hour, kind, actor, address);

ALTER TABLE ONLY used_passkey_id
    ADD CONSTRAINT used_passkey_id_pkey PRIMARY KEY (id);

ALTER TABLE ONLY vote
    ADD CONSTRAINT vote_pkey PRIMARY KEY (request, revision, person);

ALTER TABLE ONLY watched_cluster
    ADD CONSTRAINT watched_cluster_pkey PRIMARY KEY (cluster);

ALTER TABLE ONLY workload_watch
    ADD CONSTRAINT workload_watch_pkey PRIMARY KEY (cluster, namespace, kind, name, began);

CREATE INDEX accepted_finding_until ON accepted_finding USING btree (until);

CREATE INDEX admission_folded ON admission USING btree (room, at) WHERE (NOT is_posted);

CREATE INDEX admission_incident ON admission USING btree (incident) WHERE (summary IS NOT NULL);

CREATE INDEX admission_posted ON admission USING btree (room, at) WHERE is_posted;

CREATE INDEX admission_summary ON admission USING btree (summary) WHERE (summary IS NOT NULL);

CREATE INDEX alert_began ON alert USING btree (cluster, began_at);

CREATE INDEX alert_health ON alert USING btree (cluster, incident) WHERE (is_active AND ((source ~~ 'kubernetes/%'::text) OR (source ~~ 'verdicts/%'::text)));

CREATE INDEX alert_incident ON alert USING btree (incident);

CREATE INDEX alert_name ON alert USING btree (cluster, name) WHERE is_active;

CREATE INDEX alert_over ON alert USING btree (at) WHERE (NOT is_active);

CREATE INDEX alert_settle ON alert USING btree (settle_at) WHERE (settle_at IS NOT NULL);

CREATE INDEX attempt_cluster ON attempt USING btree (cluster, at);

CREATE INDEX attempt_rule ON attempt USING btree (rule, at);

CREATE INDEX attempt_time ON attempt USING btree (at);

CREATE INDEX breaker_blocked ON breaker USING btree (blocked_at) WHERE (blocked_at IS NOT NULL);

CREATE INDEX breaker_group ON breaker USING btree (group_key);

CREATE INDEX chart_at ON chart USING btree (at);

CREATE INDEX chart_person ON chart USING btree (person);

CREATE INDEX claim_user_until ON claim_user USING btree (until);

CREATE INDEX cluster_event_family ON ONLY cluster_event USING btree (cluster, namespace, family, day, last);

CREATE INDEX cluster_event_last ON ONLY cluster_event USING btree (cluster, day, last);

CREATE INDEX cluster_event_namespace ON ONLY cluster_event USING btree (cluster, namespace, day, last);

CREATE INDEX cluster_event_reason ON ONLY cluster_event USING btree (cluster, reason, day, last);

CREATE INDEX cluster_event_words ON ONLY cluster_event USING gin (event_words(message));

CREATE INDEX delivery_due ON delivery USING btree (platform, due_at) WHERE ((shown < wanted) AND (given_up_at IS NULL));

CREATE INDEX delivery_given_up ON delivery USING btree (given_up_at) WHERE (given_up_at IS NOT NULL);

CREATE INDEX delivery_message ON delivery USING btree (message) WHERE ((message IS NOT NULL) AND (platform <> 'console'::text));

CREATE INDEX drill_key ON drill USING btree (key, ended_at DESC);

CREATE INDEX entry_incident ON entry USING btree (at) WHERE (kind = ANY (ARRAY['incident.escalated'::text, 'incident.paged'::text, 'incident.not_helped'::text]));

CREATE INDEX entry_request ON entry USING btree (request, id) WHERE (request IS NOT NULL);

CREATE INDEX entry_xid ON entry USING btree (xid);

CREATE INDEX event_at ON event USING btree (at);

CREATE INDEX event_waiting_alert ON event_waiting USING btree (((body ->> 'fingerprint'::text)));

CREATE INDEX event_waiting_critical ON event_waiting USING btree (id) WHERE ((body ->> 'severity'::text) = '5'::text);

CREATE INDEX identity_person ON identity USING btree (person) WHERE (unlinked_at IS NULL);

CREATE INDEX inbox_due ON inbox USING btree (id) WHERE (handled_at IS NULL);

CREATE INDEX inbox_handled ON inbox USING btree (handled_at) WHERE (handled_at IS NOT NULL);

CREATE INDEX incident_call_due ON incident_call USING btree (due_at);

CREATE INDEX incident_call_page ON incident_call USING btree (page) WHERE (page IS NOT NULL);

CREATE INDEX incident_call_sent ON incident_call USING btree (sent) WHERE (sent IS NOT NULL);

CREATE INDEX incident_call_sent_at ON incident_call USING btree (sent_at) WHERE (sent_at IS NOT NULL);

CREATE INDEX incident_cause ON incident USING btree (cause_key) WHERE ((ended_at IS NULL) AND (cause_key IS NOT NULL));

CREATE INDEX incident_cluster ON incident USING btree (cluster) WHERE (ended_at IS NULL);

CREATE INDEX incident_due ON incident USING btree (due_at) WHERE (ended_at IS NULL);

CREATE INDEX incident_ended ON incident USING btree (group_key, ended_at) WHERE (ended_at IS NOT NULL);

CREATE INDEX incident_group ON incident USING btree (group_key, opened_at DESC);

CREATE INDEX incident_newer ON incident USING btree (opened_at, severity) WHERE (ended_at IS NULL);

CREATE INDEX incident_open ON incident USING btree (group_key) WHERE (ended_at IS NULL);

CREATE INDEX incident_opened ON incident USING btree (opened_at);

CREATE INDEX incident_request ON incident USING btree (request) WHERE (ended_at IS NULL);

CREATE INDEX incident_short ON incident USING btree ("right"((id)::text, 8));

CREATE INDEX incident_storm ON incident USING btree (cluster, opened_at, began_at);

CREATE INDEX inspected_at ON inspected USING btree (at);

CREATE INDEX investigation_asked_at ON investigation USING btree (asked_at);

CREATE INDEX investigation_due ON investigation USING btree (due_at) WHERE (due_at IS NOT NULL);

CREATE INDEX investigation_incident ON investigation USING btree (incident, asked_at);

CREATE UNIQUE INDEX investigation_open ON investigation USING btree (incident, actor) WHERE (due_at IS NOT NULL);

CREATE INDEX known_object_existing ON known_object USING btree (cluster, kind, namespace, name) WHERE ((gone_at IS NULL) AND (kind IS NOT NULL));

CREATE INDEX known_object_gone ON known_object USING btree (gone_at) WHERE (gone_at IS NOT NULL);

CREATE INDEX known_object_name ON known_object USING btree (cluster, kind, namespace, name) WHERE (kind IS NOT NULL);

CREATE INDEX known_object_owner ON known_object USING btree (cluster, namespace, owner) WHERE (owner IS NOT NULL);

CREATE INDEX load_day_old ON load_day USING btree (day);

CREATE INDEX log_memory_at ON log_memory USING btree (at);

CREATE INDEX log_messages_at ON log_messages USING btree (at);

CREATE INDEX notice_due ON notice USING btree (due_at) WHERE (posted_at IS NULL);

CREATE INDEX notice_unknown ON notice USING btree (due_at) WHERE (kind = 'unknown'::text);

CREATE INDEX object_version_at ON object_version USING btree (cluster, at) WHERE (at IS NOT NULL);

CREATE INDEX object_version_old ON object_version USING btree (at);

CREATE INDEX objective_at ON objective USING btree (at);

CREATE INDEX passkey_person ON passkey USING btree (person);

CREATE INDEX pull_request_due ON pull_request USING btree (due_at) WHERE (due_at IS NOT NULL);

CREATE INDEX request_action ON request USING btree (cluster, action, created_at DESC) WHERE ((cluster IS NOT NULL) AND (action IS NOT NULL));

CREATE INDEX request_break_glass ON request USING btree (cluster, created_at DESC) WHERE break_glass;

CREATE INDEX request_cluster ON request USING btree (cluster, created_at DESC);

CREATE INDEX request_created ON request USING btree (created_at DESC);

CREATE INDEX request_drill ON request USING btree (created_at DESC) WHERE (action = 'drill'::text);

CREATE INDEX request_dry_run ON request USING btree (created_at) WHERE dry_run;

CREATE INDEX request_expiring ON request USING btree (expires_at) WHERE (expires_at IS NOT NULL);

CREATE INDEX request_failure ON request USING btree (failure, created_at) WHERE (failure IS NOT NULL);

CREATE INDEX request_followed ON request USING btree (created_at DESC) WHERE (action = ANY (ARRAY['external'::text, 'helm-install'::text, 'helm-upgrade'::text]));

CREATE INDEX request_namespace ON request USING btree (cluster, namespace, created_at DESC) WHERE ((cluster IS NOT NULL) AND (namespace IS NOT NULL));

CREATE INDEX request_open ON request USING btree ((
CASE
    WHEN (cardinality(changes) > 1) THEN ''::text
    ELSE target
END)) WHERE (expires_at IS NOT NULL);

CREATE INDEX request_person ON request USING btree (person, created_at DESC);

CREATE INDEX request_result ON request USING btree (state, created_at DESC) WHERE (state <> ALL (ARRAY['awaiting'::text, 'approved'::text, 'running'::text, 'verifying'::text, 'succeeded'::text]));

CREATE INDEX request_short ON request USING btree ("right"((id)::text, 8));

CREATE INDEX request_target ON request USING btree (target, created_at DESC);

CREATE INDEX request_words ON request USING gin (array_to_tsvector(array_remove(regexp_split_to_array(lower((((((("left"(line, 2000) || ' '::text) || "left"(summary, 2000)) || ' '::text) || "left"(COALESCE(why, ''::text), 2000)) || ' '::text) || "left"(COALESCE(note, ''::text), 2000))), '[^a-z0-9]+'::text), ''::text))) WITH (gin_pending_list_limit='256');

CREATE INDEX room_message_at ON room_message USING btree (at);

CREATE INDEX room_message_changed ON room_message USING btree (room, COALESCE(edited_at, at));

CREATE INDEX room_message_room ON room_message USING btree (room, id);

CREATE INDEX run_at ON run USING btree (target) WHERE (ended_at IS NULL);

CREATE INDEX run_due ON run USING btree (due_at) WHERE (due_at IS NOT NULL);

CREATE INDEX run_ended ON run USING btree (ended_at) WHERE (ended_at IS NOT NULL);

CREATE INDEX run_free ON run USING btree (urgent DESC, queued_at) WHERE ((ended_at IS NULL) AND (lease_until IS NULL) AND (waits_for IS NULL));

CREATE INDEX run_leased ON run USING btree (lease_until) WHERE (lease_until IS NOT NULL);

CREATE INDEX run_live ON run USING btree (request) WHERE (ended_at IS NULL);

CREATE UNIQUE INDEX run_one_per_target ON run USING btree (target) WHERE ((started_at IS NOT NULL) AND (ended_at IS NULL) AND (NOT frees_target));

CREATE INDEX run_several ON run USING btree (id) WHERE ((ended_at IS NULL) AND (targets IS NOT NULL));

CREATE INDEX run_started ON run USING btree (request) WHERE ((ended_at IS NULL) AND (started_at IS NOT NULL));

CREATE INDEX run_waiting ON run USING btree (queued_at) WHERE ((ended_at IS NULL) AND (waits_for IS NOT NULL) AND (started_at IS NULL));

CREATE INDEX run_watching ON run USING btree (id) WHERE ((ended_at IS NULL) AND (watched IS NOT NULL));

CREATE INDEX run_with_objects ON run USING btree (id) WHERE ((ended_at IS NULL) AND (objects IS NOT NULL));

CREATE INDEX seal_last_id ON seal USING btree ((entry_id[cardinality(entry_id)]));

CREATE INDEX session_actor ON session USING btree (actor, expires_at);

CREATE INDEX session_expires_at ON session USING btree (expires_at);

CREATE INDEX silence_until ON silence USING btree (until);

CREATE INDEX standing_plan_active ON standing_plan USING btree (cluster, workload) WHERE (ended_at IS NULL);

CREATE INDEX temporary_change_active ON temporary_change USING btree (request) WHERE (ended_at IS NULL);

CREATE INDEX workload_watch_due ON workload_watch USING btree (due_at) WHERE (due_at IS NOT NULL);

CREATE UNIQUE INDEX workload_watch_open ON workload_watch USING btree (cluster, namespace, kind, name) WHERE (due_at IS NOT NULL);

CREATE TRIGGER alert_kept BEFORE DELETE ON alert FOR EACH ROW WHEN ((old.at > (now() - '6 days'::interval))) EXECUTE FUNCTION refuse_replay();

CREATE TRIGGER alert_signed BEFORE INSERT ON alert FOR EACH ROW WHEN (((new.signature = ''::text) OR (new.event_signature = ''::text))) EXECUTE FUNCTION refuse_unsigned();

CREATE TRIGGER alert_stays_signed BEFORE UPDATE ON alert FOR EACH ROW WHEN ((((new.signature = ''::text) AND (old.signature <> ''::text)) OR ((new.event_signature = ''::text) AND (old.event_signature <> ''::text)))) EXECUTE FUNCTION refuse_unsigned();

CREATE TRIGGER attempt_guard BEFORE UPDATE ON attempt FOR EACH ROW WHEN (((old.ended_at IS NOT NULL) OR (((((new.id IS DISTINCT FROM old.id) OR (new.incident IS DISTINCT FROM old.incident)) OR (new.rule IS DISTINCT FROM old.rule)) OR (new.cluster IS DISTINCT FROM old.cluster)) OR (new.at IS DISTINCT FROM old.at)))) EXECUTE FUNCTION attempt_guard();

CREATE TRIGGER breaker_guard BEFORE UPDATE ON breaker FOR EACH ROW WHEN (((((new.rule IS DISTINCT FROM old.rule) OR (new.group_key IS DISTINCT FROM old.group_key)) OR (new.cluster IS DISTINCT FROM old.cluster)) OR ((((new.doc ->> 'ineffective'::text))::integer < ((old.doc ->> 'ineffective'::text))::integer) AND (COALESCE(((old.doc -> 'last'::text) ->> 1), ''::text) <> 'true'::text) AND ((old.blocked_at IS NULL) OR (new.blocked_at IS NOT NULL))))) EXECUTE FUNCTION breaker_guard();

CREATE TRIGGER breaker_revision BEFORE UPDATE ON breaker FOR EACH ROW WHEN ((new.revision < old.revision)) EXECUTE FUNCTION refuse_earlier_revision();

CREATE CONSTRAINT TRIGGER breaker_unblocked AFTER UPDATE ON breaker DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((old.blocked_at IS NOT NULL) AND (new.blocked_at IS NULL))) EXECUTE FUNCTION breaker_unblocked();

CREATE TRIGGER card_changed AFTER UPDATE OF version ON card FOR EACH ROW WHEN ((new.version <> old.version)) EXECUTE FUNCTION card_changed();

CREATE TRIGGER card_jump BEFORE UPDATE ON card FOR EACH ROW WHEN ((new.version > (old.version + 1))) EXECUTE FUNCTION refuse_jump();

CREATE TRIGGER delivery_jump BEFORE UPDATE ON delivery FOR EACH ROW WHEN (((new.token > (old.token + 1)) OR (new.attempts > (old.attempts + 1)))) EXECUTE FUNCTION refuse_jump();

CREATE TRIGGER ended_session_kept BEFORE DELETE ON ended_session FOR EACH ROW EXECUTE FUNCTION keep_session();

CREATE TRIGGER entry_append_only BEFORE DELETE OR UPDATE ON entry FOR EACH ROW EXECUTE FUNCTION refuse_change();

ALTER TABLE entry ENABLE ALWAYS TRIGGER entry_append_only;

CREATE TRIGGER entry_no_truncate BEFORE TRUNCATE ON entry FOR EACH STATEMENT EXECUTE FUNCTION refuse_change();

ALTER TABLE entry ENABLE ALWAYS TRIGGER entry_no_truncate;

CREATE TRIGGER event_is_new AFTER INSERT ON event_waiting REFERENCING NEW TABLE AS told FOR EACH STATEMENT EXECUTE FUNCTION event_is_new();

CREATE TRIGGER event_kept BEFORE DELETE ON event FOR EACH ROW WHEN ((old.at > (now() - '6 days'::interval))) EXECUTE FUNCTION refuse_replay();

CREATE TRIGGER identity_guard BEFORE UPDATE ON identity FOR EACH ROW WHEN (((new.linked_at < old.linked_at) OR ((new.linked_at = old.linked_at) AND ((new.person <> old.person) OR (new.by_actor <> old.by_actor) OR (new.signature <> old.signature))) OR ((old.unlinked_at IS NOT NULL) AND (new.unlinked_at IS DISTINCT FROM old.unlinked_at) AND (new.linked_at <= GREATEST(old.linked_at, old.unlinked_at))))) EXECUTE FUNCTION identity_guard();

CREATE TRIGGER identity_jump BEFORE INSERT OR UPDATE ON identity FOR EACH ROW WHEN ((GREATEST(new.linked_at, new.unlinked_at) > (now() + '1 day'::interval))) EXECUTE FUNCTION refuse_jump();

CREATE TRIGGER inbox_handled_once BEFORE UPDATE ON inbox FOR EACH ROW WHEN (((old.handled_at IS NOT NULL) AND (new.handled_at IS NULL))) EXECUTE FUNCTION refuse_replay();

CREATE TRIGGER inbox_kept BEFORE DELETE ON inbox FOR EACH ROW WHEN ((old.at > (now() - '6 days'::interval))) EXECUTE FUNCTION refuse_replay();

CREATE TRIGGER incident_call AFTER INSERT OR UPDATE OF doc, ended_at ON incident FOR EACH ROW EXECUTE FUNCTION incident_call();

CREATE TRIGGER incident_guard BEFORE UPDATE ON incident FOR EACH ROW WHEN ((old.ended_at IS NOT NULL)) EXECUTE FUNCTION incident_guard();

CREATE TRIGGER incident_revision BEFORE UPDATE ON incident FOR EACH ROW WHEN ((new.revision < old.revision)) EXECUTE FUNCTION refuse_earlier_revision();

CREATE TRIGGER link_attempt_jump BEFORE INSERT OR UPDATE ON link_attempt FOR EACH ROW WHEN ((new.since > (now() + '1 day'::interval))) EXECUTE FUNCTION refuse_jump();

CREATE TRIGGER link_code_added AFTER INSERT ON link_offer FOR EACH ROW EXECUTE FUNCTION record_link_code();

CREATE TRIGGER link_code_changed AFTER UPDATE ON link_offer FOR EACH ROW WHEN (((((((new.actor IS DISTINCT FROM old.actor) OR (new.room IS DISTINCT FROM old.room)) OR (new.key IS DISTINCT FROM old.key)) OR (new.code IS DISTINCT FROM old.code)) OR (new.expires_at IS DISTINCT FROM old.expires_at)) OR (new.signature IS DISTINCT FROM old.signature))) EXECUTE FUNCTION record_link_code();

CREATE TRIGGER link_offer_guard BEFORE UPDATE ON link_offer FOR EACH ROW WHEN (((old.used_at IS NOT NULL) AND (new.used_at IS NULL) AND (new.code = old.code))) EXECUTE FUNCTION link_offer_guard();

CREATE TRIGGER passkey_added_once BEFORE INSERT ON passkey FOR EACH ROW EXECUTE FUNCTION use_passkey_id();

CREATE CONSTRAINT TRIGGER passkey_deleted AFTER DELETE ON passkey DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION record_passkey_deletion();

CREATE TRIGGER request_approval_reason_guard BEFORE UPDATE OF approval_reason ON request FOR EACH ROW WHEN ((new.approval_reason IS DISTINCT FROM old.approval_reason)) EXECUTE FUNCTION request_approval_reason_guard();

CREATE TRIGGER request_deadline_guard BEFORE UPDATE OF cancel, expires_at ON request FOR EACH ROW WHEN ((((old.cancel IS NOT NULL) AND (new.cancel IS NULL)) OR ((old.state = 'awaiting'::text) AND (new.state = 'awaiting'::text) AND (new.revision = old.revision) AND (new.expires_at <> old.expires_at)))) EXECUTE FUNCTION request_deadline_guard();

CREATE TRIGGER request_ends_conflicts AFTER UPDATE OF state ON request FOR EACH ROW WHEN (((new.state <> old.state) AND (new.state <> ALL (ARRAY['awaiting'::text, 'approved'::text, 'running'::text, 'verifying'::text])))) EXECUTE FUNCTION redraw_conflicts();

CREATE TRIGGER request_gives_back BEFORE UPDATE ON request FOR EACH ROW WHEN (((old.state = ANY (ARRAY['running'::text, 'verifying'::text])) AND (new.state <> ALL (ARRAY['running'::text, 'verifying'::text])))) EXECUTE FUNCTION temporary_change_guard();

CREATE TRIGGER request_guard BEFORE UPDATE ON request FOR EACH ROW EXECUTE FUNCTION request_guard();

CREATE TRIGGER request_made AFTER INSERT ON request FOR EACH ROW WHEN (((new.state = 'awaiting'::text) OR new.break_glass)) EXECUTE FUNCTION request_notice();

CREATE TRIGGER request_moved AFTER UPDATE OF state ON request FOR EACH ROW WHEN (((new.state <> old.state) AND ((new.state = ANY (ARRAY['awaiting'::text, 'unknown'::text, 'unverified'::text])) OR ((new.state = ANY (ARRAY['succeeded'::text, 'denied'::text, 'expired'::text, 'cancelled'::text, 'failed'::text, 'rolled_back'::text])) AND (((new.decision ->> 'decision'::text) = 'needs'::text) OR (new.updated_at > (new.created_at + '00:01:00'::interval))))))) EXECUTE FUNCTION request_notice();

CREATE TRIGGER request_not_before_guard BEFORE UPDATE OF not_before ON request FOR EACH ROW WHEN ((new.not_before IS DISTINCT FROM old.not_before)) EXECUTE FUNCTION request_not_before_guard();

CREATE TRIGGER request_over AFTER UPDATE ON request FOR EACH ROW WHEN (((new.revision > old.revision) OR (new.state <> ALL (ARRAY['awaiting'::text, 'approved'::text, 'running'::text, 'verifying'::text])))) EXECUTE FUNCTION forget_plan();

CREATE TRIGGER run_asks AFTER UPDATE OF question ON run FOR EACH ROW WHEN (((new.question IS NOT NULL) AND ((new.question)::text IS DISTINCT FROM (old.question)::text))) EXECUTE FUNCTION run_asks();

CREATE TRIGGER run_gives_back BEFORE UPDATE OF ended_at ON run FOR EACH ROW WHEN (((old.ended_at IS NULL) AND (new.ended_at IS NOT NULL))) EXECUTE FUNCTION temporary_change_guard();

CREATE TRIGGER run_guard BEFORE UPDATE ON run FOR EACH ROW EXECUTE FUNCTION run_guard();

CREATE TRIGGER run_jump BEFORE UPDATE OF token, attempt, lease_until ON run FOR EACH ROW WHEN (((new.token > (old.token + 1)) OR (new.attempt > (old.attempt + 1)) OR (new.lease_until > (now() + '01:00:00'::interval)))) EXECUTE FUNCTION refuse_jump();

CREATE TRIGGER run_overlap_guard BEFORE UPDATE OF started_at, frees_target ON run FOR EACH ROW WHEN (((new.started_at IS NOT NULL) AND (new.ended_at IS NULL) AND (NOT new.frees_target) AND ((old.started_at IS NULL) OR old.frees_target))) EXECUTE FUNCTION run_overlap_guard();

CREATE TRIGGER run_queued_ends_watches AFTER INSERT ON run FOR EACH ROW WHEN ((new.waits_for IS NULL)) EXECUTE FUNCTION end_watches();

CREATE TRIGGER run_started_ends_watches AFTER UPDATE OF started_at ON run FOR EACH ROW WHEN (((old.started_at IS NULL) AND (new.started_at IS NOT NULL))) EXECUTE FUNCTION end_watches();

CREATE TRIGGER seal_append_only BEFORE DELETE OR UPDATE ON seal FOR EACH ROW EXECUTE FUNCTION refuse_change();

ALTER TABLE seal ENABLE ALWAYS TRIGGER seal_append_only;

CREATE TRIGGER seal_no_truncate BEFORE TRUNCATE ON seal FOR EACH STATEMENT EXECUTE FUNCTION refuse_change();

ALTER TABLE seal ENABLE ALWAYS TRIGGER seal_no_truncate;

CREATE TRIGGER session_kept BEFORE DELETE ON session FOR EACH ROW EXECUTE FUNCTION keep_session();

CREATE TRIGGER skip_outdated_run BEFORE INSERT ON run FOR EACH ROW EXECUTE FUNCTION skip_outdated_run();

CREATE TRIGGER step_guard BEFORE UPDATE ON step FOR EACH ROW EXECUTE FUNCTION step_guard();

CREATE TRIGGER vote_guard BEFORE INSERT ON vote FOR EACH ROW EXECUTE FUNCTION vote_guard();

ALTER TABLE ONLY admission
    ADD CONSTRAINT admission_card_room_fkey FOREIGN KEY (card, room) REFERENCES delivery(card, room) ON DELETE CASCADE;

ALTER TABLE ONLY admission
    ADD CONSTRAINT admission_summary_fkey FOREIGN KEY (summary) REFERENCES card(id) ON DELETE SET NULL;

ALTER TABLE ONLY alert
    ADD CONSTRAINT alert_incident_fkey FOREIGN KEY (incident) REFERENCES incident(id);

ALTER TABLE ONLY answer
    ADD CONSTRAINT answer_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY attempt
    ADD CONSTRAINT attempt_incident_fkey FOREIGN KEY (incident) REFERENCES incident(id);

ALTER TABLE ONLY delivery
    ADD CONSTRAINT delivery_card_fkey FOREIGN KEY (card) REFERENCES card(id);

ALTER TABLE ONLY drill
    ADD CONSTRAINT drill_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY encrypted_plan
    ADD CONSTRAINT encrypted_plan_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY incident_call
    ADD CONSTRAINT incident_call_incident_fkey FOREIGN KEY (incident) REFERENCES incident(id);

ALTER TABLE ONLY investigation
    ADD CONSTRAINT investigation_incident_fkey FOREIGN KEY (incident) REFERENCES incident(id);

ALTER TABLE ONLY notice
    ADD CONSTRAINT notice_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY outdated_plan
    ADD CONSTRAINT outdated_plan_request_fkey FOREIGN KEY (request) REFERENCES request(id) ON DELETE CASCADE;

ALTER TABLE ONLY pull_request
    ADD CONSTRAINT pull_request_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY related_request
    ADD CONSTRAINT related_request_other_fkey FOREIGN KEY (other) REFERENCES request(id);

ALTER TABLE ONLY related_request
    ADD CONSTRAINT related_request_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY release_history
    ADD CONSTRAINT release_history_cluster_uid_fkey FOREIGN KEY (cluster, uid) REFERENCES known_object(cluster, uid) ON DELETE CASCADE;

ALTER TABLE ONLY room_message
    ADD CONSTRAINT room_message_card_id_fkey FOREIGN KEY (card_id) REFERENCES card(id);

ALTER TABLE ONLY run
    ADD CONSTRAINT run_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY seal
    ADD CONSTRAINT seal_prev_seq_fkey FOREIGN KEY (prev_seq) REFERENCES seal(last_seq);

ALTER TABLE ONLY standing_plan
    ADD CONSTRAINT standing_plan_request_fkey FOREIGN KEY (request) REFERENCES request(id);

ALTER TABLE ONLY step
    ADD CONSTRAINT step_run_fkey FOREIGN KEY (run) REFERENCES run(id);

ALTER TABLE ONLY temporary_change
    ADD CONSTRAINT temporary_change_run_fkey FOREIGN KEY (run) REFERENCES run(id);

ALTER TABLE ONLY vote
    ADD CONSTRAINT vote_request_fkey FOREIGN KEY (request) REFERENCES request(id);

