"""The programs of `src/testing/clients` and their libraries. Each is fetched and compiled on its first use.

programs.run(*clients.java("Streams", "-Dstreams.replicas=3"), "compare", address, home)
programs.run(clients.go("sarama"), address)
programs.run(*clients.node("groups.js"), address)
"""

import os
import shutil
import subprocess
from pathlib import Path

from harness import tools
from harness.paths import TESTING, TOOLS, TOP

JAVA, GO, NODE = (TESTING / "clients" / language for language in ("java", "go", "node"))
KAFKA = TOP / "scripts/kafka"
# A JVM that compiles quickly instead of well.
QUICK = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


def _require(*programs: str) -> None:
    if missing := [name for name in programs if not shutil.which(name)]:
        raise tools.Unavailable(f"needs {' and '.join(missing)} on the PATH")


def jars(profile: str = "kafka") -> Path:
    """Returns the directory with the jars of a profile of `pom.xml`."""
    _require("javac", "mvn")
    # The benchmarks share these, and KAFKA_JARS replaces them.
    if profile == "kafka":
        return Path(subprocess.check_output([KAFKA, "classpath"], text=True).strip()).parent

    def fill(home: Path) -> None:
        # Maven does not lock its local repository.
        maven = ["flock", TOOLS / "maven.lock", "env", f"MAVEN_OPTS={' '.join(QUICK)} {os.environ.get('MAVEN_OPTS', '')}", "mvn", "-q", "-B"]
        tools.call(*maven, f"-P{profile}", "dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={home}", cwd=JAVA)

    return tools.cached(f"jars-{profile}", fill, JAVA / "pom.xml")


def classpath(program: str) -> str:
    """Returns the class path of a Java program, such as `Streams`. The name of its folder is its profile."""
    (source,) = JAVA.glob(f"*/{program}.java")
    libraries = jars(source.parent.name).resolve()

    def fill(home: Path) -> None:
        flags = [*(f"-J{flag}" for flag in QUICK), "-nowarn", "-proc:none", "-encoding", "UTF-8"]
        tools.call("javac", *flags, "-cp", libraries / "*", "-sourcepath", source.parent, "-d", home, source)

    classes = tools.cached(f"java-{program}", fill, *sorted(os.listdir(libraries)), *sorted(source.parent.glob("*.java")))
    return f"{classes}:{libraries}/*"


def java(program: str, *options: str) -> list[str]:
    """Returns the command of a Java program. The options are for the JVM, and take precedence."""
    return ["java", *QUICK, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", *options, "-cp", classpath(program), program]


def go(program: str) -> Path:
    """Returns the binary of a folder of the Go module. Go fetches only the modules that this program imports."""
    _require("go")

    def fill(home: Path) -> None:
        tools.call("go", "build", "-buildvcs=false", "-o", home / program, f"./{program}", cwd=GO)

    return tools.cached(f"go-{program}", fill, GO / "go.mod", *sorted((GO / program).glob("*.go"))) / program


def node_modules(*, heavy: bool = False) -> Path:
    """Returns the directory for NODE_PATH. With `heavy` it also has the `devDependencies`, and so `.bin/azurite-blob`."""
    _require("node", "npm")
    files = [NODE / "package.json", NODE / "package-lock.json"]

    def fill(home: Path) -> None:
        for file in files:
            shutil.copy(file, home)
        tools.call("npm", "ci", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts", "--include=dev" if heavy else "--omit=dev", cwd=home)

    return tools.cached("node-heavy" if heavy else "node", fill, *files) / "node_modules"


def node(program: str | Path, *, heavy: bool = False) -> list[str]:
    """Returns the command of a file of `clients/node`, or of one with an absolute path."""
    return ["env", f"NODE_PATH={node_modules(heavy=heavy)}", "node", str(NODE / program)]
