-- The kind of field for each element of `changes`: image, replicas, annotation or other.
-- Older replicas leave this column null during an upgrade. Petrel then assumes `other`.
alter table object_version add column changed_fields text[] check (
    array_ndims(changed_fields) = 1 and array_lower(changed_fields, 1) = 1
    and array_position(changed_fields, null) is null);

-- Existing versions have only texts, such as `image of app: web:1 → web:2`.
update object_version set changed_fields = array(
    select case
        when field = 'annotations' or field like '% of annotations' then 'annotation'
        when field = 'image' or field like 'image of %' then 'image'
        when field = 'replicas' then 'replicas'
        else 'other' end
    from unnest(changes) with ordinality as d (description, nth), split_part(description, ': ', 1) as field
    order by nth)
where changes <> '{}';
