-- Without these indexes, a search by workload or by the id that people type reads all incidents.
create index incident_group on incident (place, opened_at desc);
create index incident_short on incident (right(id::text, 8));
