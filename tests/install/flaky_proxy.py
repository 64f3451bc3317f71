"""nginx with its default limits before the API server. It answers one request in twenty with 503."""

import json
from contextlib import asynccontextmanager

from ovnbridge.kube import kubeconfig
from tests.support import ovsdb
from tests.support.waiting import until

_CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log access.log;
    client_body_temp_path bodies;
    proxy_temp_path replies;
    split_clients $request_id $fails {{ 5% 1; * 0; }}
    map $http_upgrade $upgrading {{ default upgrade; "" close; }}
    server {{
        listen 127.0.0.1:{port};
        location / {{
            if ($fails) {{ return 503; }}
            proxy_pass {server};
            proxy_http_version 1.1;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection $upgrading;
            {login}
        }}
    }}
}}
"""


@asynccontextmanager
async def flaky_proxy(path, directory):
    """Yield a kubeconfig that reaches the cluster of another one through the proxy."""
    cluster, user = kubeconfig.read(str(path))
    certificate = kubeconfig.content(user.client_certificate_data, user.client_certificate)
    (directory / "client.pem").write_bytes(certificate + kubeconfig.content(user.client_key_data, user.client_key))
    login = "proxy_ssl_certificate client.pem; proxy_ssl_certificate_key client.pem;" if certificate else ""
    port = ovsdb.free_port()
    (directory / "nginx.conf").write_text(_CONFIGURATION.format(port=port, server=cluster.server, login=login))
    config = {
        "current-context": "proxy",
        "contexts": [{"name": "proxy", "context": {"cluster": "proxy", "user": "proxy"}}],
        "clusters": [{"name": "proxy", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
        "users": [{"name": "proxy", "user": {"token": user.token}}],
    }
    (directory / "kubeconfig").write_text(json.dumps(config))
    with ovsdb.spawn("nginx", "-e", "stderr", "-p", str(directory), "-c", "nginx.conf") as nginx:
        try:
            await until((directory / "nginx.pid").exists, "nginx")
            yield directory / "kubeconfig"
        finally:
            nginx.kill()
    assert '" 503 ' in (directory / "access.log").read_text()
