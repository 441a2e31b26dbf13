-- A new incident inherits the takeover of a recently ended incident of the same group.
create index incident_ended on incident (place, ended_at) where ended_at is not null;
