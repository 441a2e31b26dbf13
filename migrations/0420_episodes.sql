-- An outage is an incident of its own, beside the standing warnings of its object.
drop index incident_open;
create index incident_open on incident (group_key) where ended_at is null;
