"""An MQTT device, which prints each command and answers it with a measurement.  Its argument is the broker's port."""

import os
import sys
from urllib.parse import urlsplit

from paho.mqtt.client import CallbackAPIVersion, Client


def obey(client, _, command):
    print(command.topic, command.payload.decode(), flush=True)
    client.publish("sensors/hall", '{"celsius": 21}', qos=1)


url = urlsplit(os.environ["BROKER_URL"])
lamp = Client(CallbackAPIVersion.VERSION2)
lamp.on_connect = lambda *_: lamp.subscribe("cmd/lamp", qos=1)
lamp.on_subscribe = lambda *_: print("subscribed", flush=True)
lamp.on_message = obey
lamp.username_pw_set(f"{url.path[1:]}:{url.username}", url.password)
lamp.connect(url.hostname, int(sys.argv[1]))
lamp.loop_forever()
