-- Finds the open incident that stands for a cause. Unsigned: Petrel compares the signed causes again.
alter table incident add column cause_key text;
create index incident_cause on incident (cause_key) where ended_at is null and cause_key is not null;
-- Counts the workloads that Petrel's own watches find unhealthy.
create index alert_health on alert (cluster, incident)
    where is_active and (source like 'kubernetes/%' or source like 'verdicts/%');
