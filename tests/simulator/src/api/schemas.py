"""Writes schemas.json, the OpenAPI schemas of the built-in kinds of a practice cluster.

Run it after an upgrade of k8s-openapi, with the folder of the version in that crate:

    python3 schemas.py ~/.cargo/registry/src/*/k8s-openapi-0.29.0/src/v1_36

The crate's feature `schemars` gives the same schemas, but compiles thousands of them. The output
keeps what an editor of manifests needs: all fields outside of `status`, their types, and the first
sentence of each description. The texts are those of Kubernetes (Apache-2.0).
"""

import json
import re
import sys
from pathlib import Path

KINDS = """
    Namespace Node Pod Service ConfigMap Secret ServiceAccount core.v1.Event Endpoints PersistentVolume
    PersistentVolumeClaim LimitRange ResourceQuota Deployment ReplicaSet StatefulSet DaemonSet ControllerRevision
    Job CronJob v2.HorizontalPodAutoscaler PodDisruptionBudget Lease ValidatingWebhookConfiguration
    CustomResourceDefinition Ingress NetworkPolicy StorageClass PriorityClass EndpointSlice Role RoleBinding
    ClusterRole ClusterRoleBinding
""".split()
TEXT = r'"(?:[^"\\]|\\.)*"'
TYPE = r"__gen\.subschema_for::<crate::([\w:]+)>\(\)"
DESCRIBED = rf'\(\{{\s*let mut schema_obj = {TYPE};[^\n]*\n[^\n]*?"description"\.into\(\), ({TEXT})[^}}]*\}}\)'


def reference(path):
    name = "io.k8s." + path.replace("::", ".").replace("_", "-")
    return json.dumps({"$ref": f"#/components/schemas/{name}"})


def read(source):
    """Returns the argument of the macro `json_schema!` in a source file."""
    body = source.split("json_schema!(", 1)[1].rsplit(")", 1)[0]
    body = re.sub(DESCRIBED, lambda m: f'{{"allOf": [{reference(m[1])}], "description": {m[2]}}}', body)
    body = re.sub(rf"\(?{TYPE}\)?", lambda m: reference(m[1]), body)
    body = re.sub(r"\\(?:u\{(\w+)\}|.)", lambda m: chr(int(m[1], 16)) if m[1] else m[0].replace("\\'", "'"), body)
    return json.loads(re.sub(r",(\n\s*[}\]])", r"\1", body), object_hook=shorten)


def shorten(schema):
    if isinstance(schema.get("description"), str):
        schema["description"] = schema["description"].split("\n")[0].split(". ")[0]
    if isinstance(schema.get("format"), str):
        del schema["format"]
    return schema


sources = (file.read_text() for file in Path(sys.argv[1]).rglob("*.rs"))
sources = {m[1]: text for text in sources if (m := re.search(r'fn schema_name\(\).*\n\s*"(.+)"', text))}
schemas = {}


def add(name):
    if name in schemas:
        return
    schema = schemas[name] = read(sources[name])
    names = re.findall(r'const (GROUP|KIND|VERSION): &\'static str = "(.*)"', sources[name])
    if names:
        schema["x-kubernetes-group-version-kind"] = [{key.lower(): value for key, value in names}]
        if "status" in schema["properties"]:
            schema["properties"]["status"] = {"type": "object"}
    for other in re.findall(r'#/components/schemas/([^"]+)', json.dumps(schema)):
        add(other)


for kind in KINDS:
    [name] = (name for name in sources if name.endswith(f".{kind}"))
    add(name)
lines = (f"{json.dumps(name)}:{json.dumps(schemas[name], separators=(',', ':'))}" for name in sorted(schemas))
Path(__file__).with_suffix(".json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
