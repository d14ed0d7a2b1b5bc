"""A copy of all objects of one kind, which a watch keeps current."""

import contextlib
import http.client
import json


def key_of(model):
    return model["metadata"].get("namespace"), model["metadata"]["name"]


class Informer:
    """`objects` maps (namespace, name) to the object. It is replaced and never changed, so any thread may read it."""

    def __init__(self, plane, path):
        self.plane, self.path, self.objects = plane, path, {}

    def follow(self, on_change):
        """Runs until the API server is gone."""
        while True:
            listed = self.plane.call("GET", self.path)
            self.objects = {key_of(model): model for model in listed["items"]}
            on_change()
            for kind, model in self.events(listed["metadata"]["resourceVersion"]):
                objects = {**self.objects, key_of(model): model}
                if kind == "DELETED":
                    del objects[key_of(model)]
                self.objects = objects
                on_change()

    def events(self, version):
        """The API server may end a watch at any time."""
        with contextlib.closing(self.plane.connect(timeout=None)) as conn, \
                contextlib.suppress(OSError, http.client.HTTPException):
            conn.request("GET", f"{self.path}?watch=true&resourceVersion={version}",
                         headers={"Authorization": f"Bearer {self.plane.token}"})
            for event in map(json.loads, conn.getresponse()):
                if event.get("type") not in ("ADDED", "MODIFIED", "DELETED"):
                    return
                yield event["type"], event["object"]
