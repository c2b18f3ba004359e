"""The alert rules of scripts/prometheus-alerts.yml, checked with Prometheus' own tool."""

from pathlib import Path

from harness import tools
from harness.nodes import run
from harness.paths import TOP


def test_the_rules_are_valid():
    run(tools.promtool(), "check", "rules", TOP / "scripts/prometheus-alerts.yml")


def test_each_rule_fires_when_it_should():
    run(tools.promtool(), "test", "rules", Path(__file__).with_name("alerts.yml"))
