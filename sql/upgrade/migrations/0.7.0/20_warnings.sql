-- acemq._warn() takes its place.
DROP FUNCTION IF EXISTS acemq._deploy_warning;
