"""Build the Cassandra nodes' Java agent: `python -m tests.support.build_agent`.

The jar is checked in, because users may have no Java compiler. This uses the one among Cassandra's
jars, whose version is pinned, so the build is reproducible.
"""

import subprocess
import tempfile
import zipfile
from pathlib import Path

from kvctl.extensions.cassandra.local.access import AGENT_JAR
from kvctl.extensions.cassandra.local.install import DEFAULT_VERSION
from kvctl.extensions.cassandra.local.jvm import Jvm

SOURCE = AGENT_JAR.with_suffix(".java")


def build_entries() -> dict[str, bytes]:
    """Return the jar's files by name. They include the source, to show when it has changed."""
    jvm = Jvm.locate(print, DEFAULT_VERSION)
    compiler = [jvm.java, "-cp", f"{jvm.jars}/*", "org.eclipse.jdt.internal.compiler.batch.Main"]
    with tempfile.TemporaryDirectory() as output:
        subprocess.run([*compiler, "-8", "-proc:none", "-d", output, SOURCE], check=True)
        classes = {path.name: path.read_bytes() for path in sorted(Path(output).iterdir())}
    manifest = f"Manifest-Version: 1.0\nPremain-Class: {SOURCE.stem}\n".encode()
    return {"META-INF/MANIFEST.MF": manifest, SOURCE.name: SOURCE.read_bytes(), **classes}


if __name__ == "__main__":
    entries = build_entries()
    with zipfile.ZipFile(AGENT_JAR, "w") as jar:
        for name, content in entries.items():
            jar.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
