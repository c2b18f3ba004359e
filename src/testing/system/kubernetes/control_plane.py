"""etcd, the API server, the controller manager and the scheduler, on loopback."""

import json
import os
import secrets
import ssl
import subprocess
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from system.kubernetes.checks import PATIENCE_S, eventually, run

SERVER = "https://127.0.0.1:6443"
# No kubelet sends heartbeats, so the controllers that watch nodes are left out.
CONTROLLERS = "statefulset,job,disruption,endpointslice,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection"

Object = dict[str, Any]


class ApiError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


class ControlPlane:
    """Starts the processes, which end with the test's process namespace, and points Helm to them."""

    def __init__(self, home: Path, program: Path, is_ipv6: bool = False) -> None:
        self._logs, self._token = home / "logs", secrets.token_hex(16)
        keys, tokens, kubeconfig = home / "control-plane", home / "tokens.csv", home / "kubeconfig"
        run(program, "tls", "init", keys, "--host", "127.0.0.1")
        key, authority = keys / "127.0.0.1.pem", keys / "ca.pem"
        self._opener = build_opener(ProxyHandler({}), HTTPSHandler(context=ssl.create_default_context(cafile=authority)))
        tokens.write_text(f"{self._token},admin,admin,system:masters\n")
        kubeconfig.touch(0o600)
        access = {
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }
        kubeconfig.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": "test"} | access))
        os.environ |= {"KUBECONFIG": str(kubeconfig)} | {f"HELM_{kind}_HOME": str(home / "helm") for kind in ("CACHE", "CONFIG", "DATA")}
        self._start("etcd", f"--data-dir={home}/etcd", "--unsafe-no-fsync")
        self._start(
            "kube-apiserver",
            *("--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"),
            *(f"--tls-cert-file={key}", f"--tls-private-key-file={key}", f"--token-auth-file={tokens}", "--authorization-mode=RBAC"),
            *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", f"--service-account-issuer={SERVER}"),
            *(f"--service-cluster-ip-range={'fd00:97::/112' if is_ipv6 else '10.97.0.0/24'}", "--disable-admission-plugins=TaintNodesByCondition"),
            # The default from version 1.35 on.
            *("--feature-gates=PodTopologyLabelsAdmission=true", "--enable-admission-plugins=PodTopologyLabels"),
        )
        eventually("the API server is ready", self._is_ready)
        common = (f"--kubeconfig={kubeconfig}", "--leader-elect=false", "--secure-port=0")
        self._start("kube-controller-manager", *common, f"--controllers={CONTROLLERS}", "--use-service-account-credentials")
        self._start("kube-scheduler", *common)

    def _start(self, *command: str) -> None:
        with (self._logs / command[0]).open("wb") as log:
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def _is_ready(self) -> bool:
        try:
            # The controller manager exits if this check fails for 10 seconds.
            self._opener.open(Request(f"{SERVER}/healthz", headers={"Authorization": f"Bearer {self._token}"}), timeout=PATIENCE_S).close()
            return bool(self.call("GET", "/api/v1/namespaces/default"))
        except OSError, ApiError:
            return False

    def call(self, method: str, path: str, body: Object | str | None = None) -> Object:
        """Sends a request. A text is a manifest, for server-side apply."""
        kind = "application/apply-patch+yaml" if isinstance(body, str) else "application/merge-patch+json" if method == "PATCH" else "application/json"
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        request = Request(SERVER + path, None if text is None else text.encode(), headers, method=method)
        try:
            with self._opener.open(request, timeout=PATIENCE_S) as response:
                return dict(json.load(response))
        except HTTPError as error:
            raise ApiError(error.code, error.read().decode()) from None

    def attempt(self, method: str, path: str, body: Object | str | None = None) -> tuple[bool, str]:
        try:
            return True, str(self.call(method, path, body))
        except ApiError as error:
            return False, str(error)

    def define(self, group: str, kind: str, plural: str, scope: str = "Namespaced") -> None:
        """Defines a kind of another product, without its schema."""
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        version = {"name": "v1", "served": True, "storage": True, "schema": schema}
        spec = {"group": group, "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": [version]}
        self.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": f"{plural}.{group}"}, "spec": spec})
        eventually(f"{kind} is defined", lambda: self.attempt("GET", f"/apis/{group}/v1/{plural}")[0])

    def delete(self, path: str) -> None:
        """Deletes an object as kubectl does."""
        self.call("DELETE", path, {"propagationPolicy": "Background"})

    def items(self, path: str) -> list[Object]:
        return list(self.call("GET", path)["items"] or [])
