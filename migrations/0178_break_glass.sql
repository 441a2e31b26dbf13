-- Finds the break-glass requests of a cluster, which each run reads before its first change.
create index request_break_glass on request (cluster, created_at desc) where break_glass;
