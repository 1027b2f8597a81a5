"""Follows feature flags in wasmtime: `python3 flags.py COMPONENT http://127.0.0.1:2379`. It needs `pip install wasmtime`."""

import json
import sys
from types import SimpleNamespace

from wasmtime import Config, Engine, Store, WasiConfig
from wasmtime.component import Component, Linker


def load(path):
    """Starts the component, and returns a function that calls those of `cache.wit`."""
    config = Config()
    # The first start compiles the component, and later ones find the result on the disk.
    config.cache = True
    engine = Engine(config)
    store = Store(engine)
    wasi = WasiConfig()
    wasi.inherit_stderr()
    store.set_wasi(wasi)
    store.set_wasi_http()
    linker = Linker(engine)
    linker.add_wasip2()
    linker.add_wasi_http()
    instance = linker.instantiate(store, Component.from_file(engine, path))
    interface = instance.get_export_index(store, "althing:edge/cache@0.1.0")

    def call(name, *arguments):
        function = instance.get_func(store, instance.get_export_index(store, name, interface))
        return function(store, *arguments)

    return call


def main(path, endpoint, prefix="flags/"):
    call = load(path)
    options = {"endpoint": endpoint, "prefix": prefix, "max-bytes": None, "refresh": None, "headers": []}
    refusal = call("open", SimpleNamespace(**options))
    if refusal:
        sys.exit(refusal)
    shown = None
    while True:
        entries, freshness = call("entries")
        if freshness.revision != shown:
            shown = freshness.revision
            print(json.dumps({"revision": shown, "age": freshness.age, "flags": dict(entries)}), flush=True)
        call("follow", 50)


if __name__ == "__main__":
    main(*sys.argv[1:])
