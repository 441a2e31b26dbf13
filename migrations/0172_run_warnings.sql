-- The Kubernetes warning events of a workload that a run verifies, one in each line, and the
-- namespace of that workload. Only people who may query `events` in that namespace see them (G13).
alter table run add column warnings text, add column warnings_namespace text;
