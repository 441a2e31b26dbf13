-- Each run looks up the break-glass requests of its cluster before its first change.
create index request_break_glass on request (cluster, created_at desc) where break_glass;
