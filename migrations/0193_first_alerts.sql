-- Returns up to 20 active alerts of an incident. The oldest alert of each name and severity comes
-- first. Reads the severity as text, because JSON functions fail if a document contains `\u0000`.
create function first_alerts(id uuid) returns setof trouble language sql stable as $$
    select * from trouble where incident = id and going_on
    order by row_number() over (
            partition by name, substring(doc::text from '"severity":(\d)') order by began_at, fingerprint),
        began_at, fingerprint
    limit 20
$$;
