"""A workload is a set of actors, each in a thread of its own. This class is what the runner calls."""

import threading
import traceback
from collections.abc import Mapping, Sequence

from jepsen.clients import agents, settings
from jepsen.runner.interface import Context
from jepsen.workloads.final_read import FinalReader
from jepsen.workloads.load import PARTITIONS, TOPICS, Actor, Load
from jepsen.workloads.processes import Transactor, Transformer


class Workload:
    def __init__(self, actors: Sequence[Actor], secure: bool = False, node_settings: Mapping[str, str] | None = None,
                 more_topics: Sequence[str] = ()) -> None:
        self.actors, self.secure, self.topic_names = actors, secure, [*TOPICS, *more_topics]
        self.node_settings = {**settings.NODE_SETTINGS, **(node_settings or {})}
        self.reader = FinalReader()
        self.commands: dict[str, list[str]] = {}
        self.agents: dict[str, agents.Agent] = {}

    def prepare(self) -> None:
        libraries = {actor.library for actor in (*self.actors, self.reader)}
        self.commands = {library: agents.install(library) for library in sorted(libraries)}
        for actor in self.actors:
            actor.prepare()

    def setup(self, context: Context) -> None:
        for library, command in self.commands.items():
            self.agents[library] = agents.Agent(command, context.folder / f"clients-{library}.log")
            self.agents[library].start()
        load = Load(context, self.agents)
        for topic in TOPICS:
            load.create_topic(topic, PARTITIONS, {})
        shares = sum(actor.share for actor in self.actors)
        for number, actor in enumerate((*self.actors, self.reader)):
            actor.setup(load, number)
            if actor.share:
                actor.interval_s = shares / actor.share / context.rate
        if any(isinstance(actor, Transformer) for actor in self.actors):
            context.recorder.observe("run", exactly_once=True)

    def run(self, context: Context) -> None:
        def run_actor(actor: Actor) -> None:
            try:
                actor.run()
            except Exception as e:  # a bug of the harness must not leave the run valid
                traceback.print_exc()
                context.recorder.observe("incomplete", value=f"{type(actor).__name__} has failed: {e!r}")
        threads = [threading.Thread(target=run_actor, args=(actor,), daemon=True) for actor in self.actors]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def final_read(self, context: Context) -> None:
        self.reader.read_all()
        for actor in self.actors:
            actor.final_check()

    def close(self) -> None:
        for agent in self.agents.values():
            agent.close()

    def topics(self) -> Sequence[str]:
        return self.topic_names

    def groups(self) -> Sequence[str]:
        return sorted({name for actor in self.actors for name in actor.groups()})

    def transactional_ids(self) -> Sequence[str]:
        return [actor.transactional_id for actor in self.actors if isinstance(actor, Transactor)]
