"""Makes container images from nothing: the program, the libraries that it needs, and a user without rights.

The default image also has a shell, and the scripts and folders of Kafka's images that their users rely on: see image/.
"""

import json
import os
import shutil
import sys
import tarfile
from pathlib import Path

import manual
from build import HERE, TOP, Build, Machine, output, time_of_sources, workspace
from licences import licences

USER = "1000:1000"  # of image/passwd
DATA = "/var/lib/coreline"
PATH = "/usr/bin:/opt/kafka/bin"
# Those of the minimal image. The scripts of the default image arrive at the same command.
ENTRYPOINT = ["/usr/bin/coreline"]
COMMAND = ["start", "--config", "/etc/coreline/server.properties", "--kafka-variables"]
# Where users mount a volume for the records: the places of Kafka's images, and the defaults of Kafka and of its sample files.
VOLUMES = [DATA, "/var/lib/kafka/data", "/var/lib/kafka", "/tmp/kafka-logs", "/tmp/kraft-combined-logs"]
# The other folders that the user of Kafka's images may write to.
FOLDERS_OF_KAFKA = ["/etc/kafka", "/etc/kafka/secrets", "/opt/kafka/config", "/opt/kafka/logs", "/var/log/kafka", "/home/appuser"]
# src/cli/config/container_volume_checks.rs and src/cli/start.rs read the last two.
VARIABLES = {"PATH": PATH, "CORELINE_VOLUMES": ":".join(VOLUMES), "container": "oci"}
# The modules for Node and Python take the tag for a version of Confluent Platform, and refuse KRaft below 7.
CONFLUENT_TAG = "8.0.0"
AUTHORITIES = "etc/ssl/certs/ca-certificates.crt"


def copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def add_with_libraries(tree: Path, machine: Machine, program: Path, name: str) -> None:
    """Copies a program and its shared libraries, and those with which older versions of glibc look up names of hosts."""
    copy(program, tree / name)
    libraries = machine.libraries(program)
    names = [library.with_name(f"libnss_{kind}.so.2") for library in libraries if library.name == "libc.so.6" for kind in ("files", "dns")]
    for library in libraries + [name for name in names if (machine.root / name).exists()]:
        copy(machine.root / library, tree / library)


def add_version(tree: Path, machine: Machine, package: str) -> None:
    """Records a package as distroless images do. The record identifies its sources, and vulnerability scanners read it."""
    wanted = [{f"Package: {package}", f"Architecture: {name}"} for name in (machine.debian_name, "all")]
    records = (machine.root / "var/lib/dpkg/status").read_text().split("\n\n")
    [record] = (one for one in records if any(lines <= set(one.splitlines()) for lines in wanted))
    target = tree / "var/lib/dpkg/status.d" / package
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_text(record + "\n")


def add_notices(tree: Path, machine: Machine, files: list[Path]) -> None:
    """Copies the copyright notices and the versions of the Debian packages that have these files, given as paths below the machine's root."""
    lists = sorted(machine.root.glob("var/lib/dpkg/info/*.list"))
    if not lists:
        print("warning: this system has no dpkg, so the image lacks the copyright notices of its libraries: do not distribute it", file=sys.stderr)
        return
    # A package may list /lib/x for /usr/lib/x, or the reverse. The list of libc6 is libc6.list or libc6:amd64.list.
    owners = {path.removeprefix("/usr"): one.stem.partition(":")[0] for one in lists for path in one.read_text(errors="replace").splitlines()}
    for file in files:
        package = owners.get(f"/{file}".removeprefix("/usr"))
        notice = f"usr/share/doc/{package}/copyright"
        if package is None or not (machine.root / notice).is_file():
            raise SystemExit(f"cannot find the copyright notice of {machine.root / file}: install that file from a Debian package, with its documents")
        copy(machine.root / notice, tree / notice)
        add_version(tree, machine, package)
    # The notices refer to these texts of the GPL, the LGPL and others.
    shutil.copytree(machine.root / "usr/share/common-licenses", tree / "usr/share/common-licenses", dirs_exist_ok=True)


def add_authorities(tree: Path, machine: Machine) -> None:
    """Adds the public CAs, which object stores and identity providers need. The machine's own bundle may have private ones, too."""
    files = sorted(machine.root.glob("usr/share/ca-certificates/mozilla/*.crt"))
    if not files:
        print("warning: this system lacks Debian's ca-certificates, so the image trusts no public CA: do not distribute it", file=sys.stderr)
        return
    (tree / AUTHORITIES).parent.mkdir(parents=True, exist_ok=True)
    (tree / AUTHORITIES).write_text("".join(file.read_text().rstrip() + "\n" for file in files))
    add_notices(tree, machine, [files[0].relative_to(machine.root)])


def add_program(tree: Path, program: Path) -> None:
    """Copies the program and the files that it needs to run into a directory."""
    add_with_libraries(tree, Machine.of(program), program, "usr/bin/coreline")
    for name in ("passwd", "group", "nsswitch.conf"):
        copy(HERE / "image" / name, tree / "etc" / name)
    copy(HERE / "image/server.properties", tree / "etc/coreline/server.properties")


def make_tree(tree: Path, build: Build) -> None:
    """Fills a directory with what both images have."""
    shutil.rmtree(tree, ignore_errors=True)
    add_program(tree, build.program)
    add_notices(tree, build.machine, build.machine.libraries(build.program))
    # They are the same for all architectures.
    add_authorities(tree, Machine.of(Path(sys.executable)))
    documents = tree / "usr/share/doc/coreline"
    shutil.copytree(manual.site(), documents / "manual")
    copy(TOP / "LICENSE", documents / "LICENSE")
    (documents / "third-party-licences").write_text(licences(TOP, build.machine.name))
    # Where Kafka's own image has its tools: health checks and scripts find them.
    build.link_tools(tree / "opt/kafka/bin", "/usr/bin/coreline")
    # Where that image expects a folder with server.properties. With a link, every command that names the file gets the mounted one.
    (tree / "mnt/shared").mkdir(parents=True)
    (tree / "mnt/shared/config").symlink_to("/etc/coreline")


def add_shell(tree: Path, machine: Machine) -> None:
    """Adds bash, a netcat that has `-z` for health checks, and BusyBox for all other commands."""
    for name in ("bash", "nc.openbsd", "busybox"):
        program = shutil.which(name, path=f"{machine.root / 'bin'}:{machine.root / 'usr/bin'}")
        if program is None:
            raise SystemExit(f"the image needs {name}, which is not in {machine.root / 'bin'}: install it")
        add_with_libraries(tree, machine, Path(program), f"usr/bin/{name.removesuffix('.openbsd')}")
        add_notices(tree, machine, [Path(program).relative_to(machine.root), *machine.libraries(Path(program))])
    # As in Confluent's image, whose users give `sh -c` the syntax of bash.
    (tree / "usr/bin/sh").symlink_to("bash")
    for name in output(*machine.emulator, tree / "usr/bin/busybox", "--list").split():
        if not (tree / "usr/bin" / name).exists():
            (tree / "usr/bin" / name).symlink_to("busybox")
    (tree / "bin").symlink_to("usr/bin")
    (tree / "usr/sbin").mkdir()  # for the script of the module for Go


def write_folders(archive: Path, of_user: dict[str, Path | None]) -> None:
    """Writes an archive of the folders that a container may change. Unlike a directory, it keeps their owners without root."""

    def owned(entry: tarfile.TarInfo, mode: int = 0o775, user: int = 1000) -> tarfile.TarInfo:
        # An engine puts a user whom the image does not know into group 0, as OpenShift does.
        entry.mode, entry.uid, entry.gid, entry.uname, entry.gname = mode, user, 0, "", ""
        return entry

    def folder(path: str) -> tarfile.TarInfo:
        entry = tarfile.TarInfo(path.lstrip("/"))
        entry.type = tarfile.DIRTYPE
        return entry

    with tarfile.open(archive, "w") as packed:
        # The Kerberos library has files in both.
        for path in ("/tmp", "/var/tmp"):
            packed.addfile(owned(folder(path), 0o1777, 0))
        for path in sorted(of_user):
            packed.addfile(owned(folder(path)))
            source = of_user[path]
            for file in sorted(source.iterdir()) if source else []:
                packed.add(file, f"{path}/{file.name}", filter=owned)


def make_image(build: Build, work: Path, start: list[str], of_user: dict[str, Path | None]) -> Path:
    """Makes an image of the directory `tree` in `work`, and returns its folder in the layout of OCI.

    `start` are the flags of `buildah config` for its command. `of_user` are directories that the user may change, with their sources.
    """
    tree = work / "tree"
    # Whatever the umask is here, the user there must be able to read.
    for path in (path for path in tree.rglob("*") if not path.is_symlink()):
        path.chmod(0o755 if os.access(path, os.X_OK) else 0o644)
    storage, layout, folders = work / "storage", work / "layout", work / "folders.tar"
    for directory in (storage, layout):
        shutil.rmtree(directory, ignore_errors=True)
    write_folders(folders, dict.fromkeys(VOLUMES) | of_user)

    def buildah(*arguments: str) -> str:
        # Storage of its own: the images of the user are left alone, and no kernel needs to support layers.
        return output("buildah", "--storage-driver", "vfs", "--root", storage, "--runroot", work / "run", *arguments)

    container = buildah("from", "scratch")
    buildah("copy", "--quiet", container, str(tree), "/")
    buildah("add", "--quiet", container, str(folders), "/")
    labels = {"title": "coreline", "version": build.plain_version, "licenses": "Apache-2.0", "description": "A broker for Kafka's protocol"}
    if repository := workspace().get("repository"):
        labels["source"] = repository
    buildah(
        "config",
        *("--user", USER, "--port", "9092", "--volume", DATA, "--stop-signal", "SIGTERM", "--arch", build.machine.debian_name, *start),
        *(part for name, value in VARIABLES.items() for part in ("--env", f"{name}={value}")),
        *(part for key, value in labels.items() for part in ("--label", f"org.opencontainers.image.{key}={value}")),
        container,
    )
    buildah("commit", "--quiet", "--rm", "--disable-compression=false", "--timestamp", str(time_of_sources()), container, f"oci:{layout}:coreline:latest")
    shutil.rmtree(storage)
    return layout


def describe_for_docker(layout: Path, tags: list[str]) -> None:
    """Adds the list of contents that `docker load` reads: many versions of Docker do not know the layout of OCI.

    Podman and containerd ignore that list if they can read the index, so it gets an entry for each tag, too.
    """

    def blob(digest: str) -> str:
        return f"blobs/{digest.replace(':', '/')}"

    def names(tag: str) -> dict[str, str]:
        # Docker's containerd store keeps a name as it is written here, but looks up its qualified form.
        return {"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": f"docker.io/library/{tag}"}

    index = json.loads((layout / "index.json").read_text())
    manifest = json.loads((layout / blob(index["manifests"][0]["digest"])).read_text())
    layers = [blob(layer["digest"]) for layer in manifest["layers"]]
    contents = {"Config": blob(manifest["config"]["digest"]), "RepoTags": tags, "Layers": layers}
    (layout / "manifest.json").write_text(json.dumps([contents]))
    index["manifests"] = [index["manifests"][0] | {"annotations": names(tag)} for tag in tags]
    (layout / "index.json").write_text(json.dumps(index))


def pack(build: Build, layout: Path, name: str, tags: list[str]) -> list[Path]:
    """Returns the only file of an image, an archive."""
    describe_for_docker(layout, list(dict.fromkeys(tags)))
    archive = build.directory / f"{name}-{build.plain_version}-{build.machine.debian_name}.oci.tar"
    with tarfile.open(archive, "w") as packed:
        for path in sorted(path for path in layout.rglob("*") if path.is_file()):
            packed.add(path, arcname=str(path.relative_to(layout)))
    return [archive]


def image(build: Build) -> list[Path]:
    """The default image, which replaces `apache/kafka` and `confluentinc/cp-kafka`."""
    work, files = build.work / "image", HERE / "image"
    tree = work / "tree"
    make_tree(tree, build)
    add_shell(tree, build.machine)
    shutil.copytree(files / "bin", tree / "usr/bin", dirs_exist_ok=True)
    (tree / "usr/bin/ub").symlink_to("cub")
    # The entry point of apache/kafka, which wrapper scripts call when they are done.
    (tree / "__cacert_entrypoint.sh").symlink_to("usr/bin/coreline-entrypoint")
    # Where Confluent's image has them.
    for tool in (tree / "opt/kafka/bin").iterdir():
        (tree / "usr/bin" / tool.name).symlink_to("coreline")
    copy(files / "server.properties", tree / "usr/share/coreline/server.properties")
    (tree / "etc/kafka").mkdir()
    (tree / "etc/kafka/docker").symlink_to("../confluent/docker")
    start = ["--entrypoint", '["/usr/bin/coreline-entrypoint"]', "--cmd", "/etc/confluent/docker/run", "--workingdir", "/"]
    # Users and several modules of Testcontainers edit the scripts.
    layout = make_image(build, work, start, {**dict.fromkeys(FOLDERS_OF_KAFKA), "/etc/confluent/docker": files / "scripts"})
    # Also between releases, the image has the tag that the manual names.
    for_tests = ("latest", build.plain_version, build.version.partition("~")[0], CONFLUENT_TAG)
    tags = ["coreline:latest", f"coreline:{build.plain_version}", *(f"coreline-testcontainers:{tag}" for tag in for_tests)]
    return pack(build, layout, "coreline", tags)


def minimal_image(build: Build) -> list[Path]:
    """The image without a shell."""
    work = build.work / "minimal"
    make_tree(work / "tree", build)
    layout = make_image(build, work, ["--entrypoint", json.dumps(ENTRYPOINT), "--cmd", " ".join(COMMAND), "--workingdir", DATA], {})
    return pack(build, layout, "coreline-minimal", ["coreline:minimal", f"coreline:{build.plain_version}-minimal"])
