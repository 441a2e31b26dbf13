-- The approved configuration after a request's version, if the version also has values that nobody
-- has approved. The signature of the version covers it.
alter table object_version add column approved json;
