-- For the metric `petrel_unverified_changes`.
create index request_unverified on request (updated_at) where failure = 'unverified';
