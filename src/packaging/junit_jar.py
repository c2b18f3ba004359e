"""Makes the jar of the JUnit extension in `fixtures/junit`. It contains its POM, so Maven can install it by itself."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The version that the POM has in the repository.
PLACEHOLDER = "<version>0-SNAPSHOT</version>"


def build(out: Path, version: str) -> Path:
    """Writes the jar to the directory `out`, and returns its path. A version between releases, with `~`, becomes a snapshot."""
    release, is_snapshot, _ = version.partition("~")
    version = f"{release}-SNAPSHOT" if is_snapshot else release
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        project = Path(shutil.copytree(HERE / "fixtures/junit", Path(temporary, "junit"), ignore=shutil.ignore_patterns("target")))
        pom, meta = project / "pom.xml", project / "src/main/resources/META-INF"
        pom.write_text(pom.read_text().replace(PLACEHOLDER, f"<version>{version}</version>"))
        meta.mkdir(parents=True)
        shutil.copy(HERE.parents[1] / "LICENSE", meta)
        subprocess.run(["mvn", "-q", "-B", "-f", str(pom), "-Dmaven.test.skip", "package"], check=True, stdout=sys.stderr)
        return Path(shutil.copy(project / f"target/coreline-junit-{version}.jar", out))
