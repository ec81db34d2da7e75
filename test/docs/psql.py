"""One psql session that runs the blocks of a page one at a time, as a reader would."""

import os
import subprocess

END = "@@ end of block"


class Psql:
    def __init__(self, database):
        cluster = database.cluster
        environment = dict(os.environ, **cluster.environment(database.name), PGOPTIONS="-c statement_timeout=90s")
        self.process = subprocess.Popen([os.path.join(cluster.bin, "psql"), "-X", "-q"], env=environment,
                                        encoding="utf-8", stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT)

    def close(self):
        self.process.kill()
        self.process.communicate()

    def run(self, text):
        """The lines that psql prints for the text, errors and notices included."""
        self.process.stdin.write(f"{text}\n;\n\\echo {END}\n")
        self.process.stdin.flush()
        lines = []
        for line in self.process.stdout:
            if line.rstrip() == END:
                return lines
            lines.append(line.rstrip())
        raise AssertionError("\n".join(["psql has ended:", *lines]))
