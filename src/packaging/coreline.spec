# rpm_packages.py defines `version` and `trees`, which has the files of each package, and a list of them.
# The program is already stripped, and the manual pages are compressed.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global dropins /run/systemd/system/coreline.service.d

Name: coreline
Version: %{version}
Release: 1
Summary: Broker for Kafka's protocol, durable on every acknowledgement
License: Apache-2.0
Requires: ca-certificates
Requires(pre): shadow-utils
Requires(post): util-linux

%description
Coreline stores streams of records, and speaks the protocol of Apache Kafka:
its clients, Connect and Streams work with it unmodified. Each core serves
its own partitions, and an acknowledged record is on the disk.

%package kafka-tools
Summary: Command line tools of Kafka, without a Java VM
BuildArch: noarch
Requires: coreline >= %{version}
Conflicts: confluent-kafka, confluent-server

%description kafka-tools
kafka-topics, kafka-console-producer, kafka-consumer-groups and the others,
with and without .sh. They take the flags of Kafka's own tools, print what
these print, and work with any broker for Kafka's protocol.

%install
mkdir -p "%{buildroot}/var/lib/coreline"
cp -a "%{trees}/coreline/." "%{trees}/coreline-kafka-tools/." "%{buildroot}"

%pre
getent group coreline > /dev/null || groupadd --system coreline
getent passwd coreline > /dev/null ||
  useradd --system --gid coreline --home-dir /var/lib/coreline --shell /sbin/nologin --comment "Coreline broker" coreline

# As usual on these systems, the installation does not start the service. In an upgrade, a script of the old package restarts it.
# The old version must go on serving while the new one would refuse to start, so systemd refuses that restart until rpm ends.
%post
if [ -d /run/systemd/system ]; then
  if [ "$1" -gt 1 ] && ! (cd /var/lib/coreline &&
    setpriv --reuid coreline --regid coreline --init-groups coreline config check --config /etc/coreline/server.properties); then
    mkdir -p %{dropins}
    printf '[Unit]\nRefuseManualStop=yes\n' > %{dropins}/upgrade-refused.conf
    echo "coreline is not restarted, because 'sudo coreline config check --config /etc/coreline/server.properties' has" \
      "failed. Do what its errors say, and then run 'systemctl restart coreline'." >&2
  fi
  systemctl daemon-reload || true
fi

%posttrans
if [ -f %{dropins}/upgrade-refused.conf ]; then
  rm %{dropins}/upgrade-refused.conf
  systemctl daemon-reload || true
fi

# $1 counts the versions that remain. Stopping coreline-tune undoes its changes, which needs the program.
%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  systemctl stop coreline.service coreline-tune.service || true
  systemctl disable coreline.service coreline-tune.service || true
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  [ "$1" = 0 ] || systemctl try-restart coreline.service || true
fi

# rpm removes a directory only if it is empty, so the records stay. The configuration may get passwords of key stores.
%files -f %{trees}/coreline.list
%dir /etc/coreline
%config(noreplace) %attr(0640, root, coreline) /etc/coreline/server.properties
%dir %attr(0750, coreline, coreline) /var/lib/coreline

%files kafka-tools -f %{trees}/coreline-kafka-tools.list
