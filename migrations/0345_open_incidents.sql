-- Counts the new incidents of one cluster during a burst in another.
create index incident_storm on incident (cluster, opened_at, began_at);
-- Counts the open incidents that are newer than a given one.
create index incident_newer on incident (opened_at, severity) where ended_at is null;
