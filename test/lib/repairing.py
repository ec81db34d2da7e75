"""The cases that the corrections of rows and those of queued messages share."""

ENCRYPTED = "application/vnd.acemq.encrypted"
FRAME = b"\xae\x01\x03key" + bytes(range(100, 140))  # has the shape of an encrypted body

# A message's content type, and that of its correction.
CONTENT_TYPES = {label: label for label in (
    "application/cloudevents+json; charset=utf-8", "application/vnd.order+json; version=2",
    'Application/JSON;Charset="UTF-8"', "application/json; x-charset=latin1")} | {
    "application/vnd.order+json; charset=ISO-8859-1; version=2": "application/vnd.order+json; version=2",
    'application/json;version=2;CHARSET="windows-1252"': "application/json;version=2",
    'application/json; profile="a"; charset=latin1': 'application/json; profile="a"',
    "application/json; charset=us-ascii": "application/json",
    "application/json, charset=latin1": "application/json",
    "text/plain; charset=latin1": "application/json",
    None: "application/json"}
