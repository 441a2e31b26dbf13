-- The kind of field for each element of `changes`: image, replicas, annotation or other.
-- The column is null in versions that an earlier release has stored. Filling or validating it here
-- would lock the table for too long, so `Ledger::versions` classifies their texts.
alter table object_version
    add column changed_fields text[],
    add constraint object_version_changed_fields check (
        array_ndims(changed_fields) = 1 and array_lower(changed_fields, 1) = 1
        and array_position(changed_fields, null) is null) not valid;
