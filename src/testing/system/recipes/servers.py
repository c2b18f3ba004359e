"""The servers that the recipes expect to exist. They listen on 127.0.0.1, and end at the latest with this process."""

import os
import pwd
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from signal import SIGQUIT

from harness.nodes import attempt, reserve_ports, run, until
from harness.stores.stores import KEY, S3, SECRET


class Catalog(S3):
    """SeaweedFS, with its Iceberg REST catalog on `catalog_port` and the table bucket `warehouse`."""

    def launch(self, command: list[str], home: Path, is_ready: Callable[[], bool], **environment: str) -> None:
        self.catalog_port = reserve_ports()
        # Of two values for one flag, the later one counts.
        super().launch(["setpriv", "--pdeathsig", "KILL", *command, f"-s3.port.iceberg={self.catalog_port}"], home, is_ready, **environment)
        curl = ["curl", "-sS", "--fail-with-body", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3tables", "-u", f"{KEY}:{SECRET}"]
        run(*curl, "-XPUT", "-H", "Content-Type: application/json", "-d", '{"name":"warehouse"}', f"http://127.0.0.1:{self.port}/buckets")


@contextmanager
def postgres(log: Path, password: str) -> Iterator[int]:
    """Runs PostgreSQL with logical replication, and yields its port."""
    port, launcher = reserve_ports(), ["setpriv", "--pdeathsig", "QUIT"]
    # PostgreSQL refuses to run as root, and another user may have no access to the checkout.
    with tempfile.TemporaryDirectory(prefix="coreline-postgres-") as home, log.open("w") as output:
        secret = Path(home, "password")
        secret.write_text(password)
        if os.geteuid() == 0:
            user = pwd.getpwnam("nobody")
            launcher += [f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--clear-groups"]
            for path in (home, secret):
                os.chown(path, user.pw_uid, user.pw_gid)
        launcher += ["env", f"--chdir={home}"]
        run(*launcher, "initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--username=postgres", "--auth=scram-sha-256", f"--pwfile={secret}", "data")
        command = [*launcher, "postgres", "-Ddata", "-h127.0.0.1", f"-p{port}", "--unix_socket_directories=", "--wal_level=logical"]
        with subprocess.Popen(command, stdout=output, stderr=output) as server:
            try:
                until(f"PostgreSQL is ready; see {log}", lambda: attempt("pg_isready", "-h127.0.0.1", f"-p{port}", "-Upostgres").returncode == 0)
                yield port
            finally:
                server.send_signal(SIGQUIT)
