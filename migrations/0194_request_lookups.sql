-- Without these indexes, a search for a rare action or a quiet namespace reads all requests.
create index request_action on request (cluster, action, created_at desc);
create index request_namespace on request (cluster, namespace, created_at desc);
