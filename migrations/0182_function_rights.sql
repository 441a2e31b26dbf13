-- A serving role that may create temporary tables must gain nothing from that right.

-- As the trigger of a temporary table, this function would run the role's own casts as the owner.
revoke all on function forget_plan() from public;

-- Without a fixed search path, a temporary table can replace the table that a trigger checks.
do $$
declare
    name regprocedure;
begin
    for name in
        select distinct p.oid from pg_proc p join pg_trigger t on t.tgfoid = p.oid
        where pronamespace = 'public'::regnamespace and pg_has_role(proowner, 'usage') and proconfig is null
    loop
        execute format('alter function %s set search_path = public, pg_temp', name);
    end loop;
end $$;
