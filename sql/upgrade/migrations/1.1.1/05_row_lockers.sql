-- Its result has the locker of each row.
DROP FUNCTION IF EXISTS acemq._due_rows;
