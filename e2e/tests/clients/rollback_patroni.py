"""Patroni's etcd3 client holds its leader key through a rollback. Run by rollback.rs."""

import json
import subprocess
import sys
import time

from patroni.dcs import get_dcs
from patroni.exceptions import DCSError

TTL = 20
back_up, roll_back = json.loads(sys.argv[2])
dcs = get_dcs({"scope": "demo", "name": "a", "ttl": TTL, "loop_wait": 1, "retry_timeout": 8, "etcd3": {"host": sys.argv[1]}})
led_at = time.monotonic()


def lead():
    """One round of a primary. Returns the setting that it sees, or None if the round fails."""
    global led_at
    time.sleep(0.2)
    assert time.monotonic() - led_at < TTL, "no round has succeeded for as long as the leader key lives"
    try:
        cluster = dcs.get_cluster()
        assert cluster.leader and cluster.leader.name == "a", "the leader key is lost"
        if dcs.update_leader(cluster, time.monotonic_ns()) and dcs.touch_member({"round": time.monotonic_ns()}):
            led_at = time.monotonic()
            return cluster.config and cluster.config.data["setting"]
    except DCSError as error:
        print("a round fails:", error)
    return None


def sees(setting):
    deadline = time.monotonic() + 2 * TTL
    while lead() != setting:
        assert time.monotonic() < deadline, f"it does not see the setting {setting}"


def change(setting):
    assert dcs.set_config_value(json.dumps({"setting": setting}))
    sees(setting)


def lead_during(command):
    with subprocess.Popen(command) as process:
        while process.poll() is None:
            lead()
    assert process.returncode == 0


assert dcs.attempt_to_acquire_leader()
change("saved")
lead_during(back_up)
change("unsaved")
lead_during(roll_back)
sees("saved")
change("later")
# The restored lease would have ended by then, had its renewals no effect.
end = time.monotonic() + TTL + 2
while time.monotonic() < end:
    assert lead() == "later"
