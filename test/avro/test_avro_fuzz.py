"""Coverage-guided fuzzing of the schema parser and the decoder, under ASan and UBSan: see fuzz.c.

AVRO_FUZZ_SECONDS sets the time for each, and AVRO_FUZZ_KEEP a directory that keeps the corpus and failing inputs.
"""

import os
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from avro_support import Generator, Schema, as_json, dumps, logical, record
from cluster import Cluster, bin_dir
from processes import new_dir

HERE = Path(__file__).parent
SRC = HERE.parent.parent / "src"
CORE = HERE.parent.parent / "core"
SECONDS = int(os.environ.get("AVRO_FUZZ_SECONDS", 60))

# What the generator does not make.
RARE = record(d=logical("fixed", "duration", size=12) | {"name": "D"}, t=logical("long", "local-timestamp-millis"),
              b=("bytes", "\0\xff\\"), u=(["float", "double", "bytes", "string", "R", record("S", d="D")], 1),
              n=(logical("bytes", "decimal", precision=1000, scale=999), "\x80"))


def output(*command):
    return subprocess.check_output(command, text=True).strip()


def runtime(name):
    return next(Path(output("clang", "-print-resource-dir")).glob(f"lib/*/libclang_rt.{name % os.uname().machine}"))


def build(library):
    output("clang", "-std=gnu2x", "-shared", "-fPIC", "-g", "-O1", "-D_GNU_SOURCE", "-fno-strict-aliasing",
           "-shared-libasan", "-fsanitize=address,undefined,fuzzer-no-link", "-fno-sanitize-recover=all",
           f"-I{CORE}", f"-I{SRC}", "-isystem", output(f"{bin_dir()}/pg_config", "--includedir-server"),
           "-Wl,-Bsymbolic,--wrap=palloc,--wrap=palloc0,--wrap=repalloc_huge,--wrap=pfree",
           "-o", library, HERE / "fuzz.c",
           *SRC.glob("avro/*.c"), SRC / "base/utf8.c", SRC / "base/server_text.c", CORE / "base/text.c",
           runtime("fuzzer_no_main-%s.a"), "-lstdc++")


def seeds():
    """(writer, reader, value)"""
    yield RARE, RARE, {"d": "1 day", "t": "0044-03-15T12:00:00.5 BC", "u": {"d": "P1M"}}
    for seed in range(300):
        generator = Generator(random.Random(seed))
        if len(dumps(generator.schema)) < 700:
            yield generator.schema, generator.changed(generator.schema), as_json(generator.datum(generator.schema))


@pytest.mark.long_only
@pytest.mark.timeout(SECONDS + 600)
@pytest.mark.parametrize("target", ["schema", "data"])
def test_fuzz(target):
    with Cluster() as cluster:
        work = Path(new_dir("avro-fuzz", cluster.user))
        corpus = Path(os.environ.get("AVRO_FUZZ_KEEP", work)) / target
        corpus.mkdir(parents=True, exist_ok=True)
        owner = work.stat().st_uid
        shutil.chown(corpus, owner)
        with cluster.database("seeds", {"synchronous_commit": "off"}) as database:
            for number, seed in enumerate(seeds()):
                data = Schema(database, seed[0]).encode(seed[2]) if target == "data" else b""
                (corpus / f"seed{number}").write_bytes(b"\0".join([*(dumps(part).encode() for part in seed), data]))
        cluster.stop()
        build(work / "fuzz.so")
        output("clang", "-shared", "-fPIC", "-o", work / "no_messages.so", SRC.parent / "dev/lib/no_messages.c")
        options = f"-max_total_time={SECONDS} -max_len=4096 -timeout=60 -artifact_prefix={corpus}/ {corpus}"
        run = subprocess.run(
            [f"{bin_dir()}/postgres", "--single", "-D", cluster.data, "-c", "shared_preload_libraries=", "postgres"],
            input=f"CREATE FUNCTION fuzz(bool, cstring) RETURNS int LANGUAGE c AS '{work}/fuzz.so'\n"
                  f"SELECT fuzz({target == 'data'}, '{options}')\n",
            env={"LD_PRELOAD": f"{runtime('asan-%s.so')}:{work}/no_messages.so", "PATH": os.environ["PATH"],
                 "ASAN_OPTIONS": "detect_leaks=0:detect_stack_use_after_return=0:"
                                 "quarantine_size_mb=16:malloc_context_size=4"},
            user=owner, cwd=work, capture_output=True, text=True, errors="replace", timeout=SECONDS + 120)
    done = re.search(r"#\d+\s+DONE\s+cov: \d+.*", run.stderr)
    assert run.returncode == 0 and done, run.stderr[-6000:]
    print(done[0])
