-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit
