-- `restore` writes a version to the cluster, and `drift` compares with one. Both use only signed
-- versions. The signature covers the object, the number, the request and the text of `config`.
alter table object_version add column signature text;
