-- `run-job` does not change its CronJob, and can wait a day for its Job. Meanwhile, it must not
-- block a file or a Helm release with that CronJob, or the requests that are queued behind them.

-- Whether `u` waits for such a Job, or is queued behind a run that does.
create function waits_for_job(u run) returns boolean
language sql stable set search_path = public, pg_temp as $$
    select exists (
        select from run job join request r on r.id = job.request
        where job.target = u.target and job.ended_at is null and job.phase = 'verify' and r.action = 'run-job')
$$;

-- Replaces `shares_object` from migration 0183. `a` is the run that may block `b`.
create or replace function shares_object(a run, b run) returns boolean language sql stable as $$
    select a.objects && (b.objects || b.targets || b.target)
        or b.objects && (a.targets || a.target) and not waits_for_job(a)
$$;
