"""The 25 kinds of `kubeovn.io/v1` and the two of `ovnbridge.io`. Their CRD manifests are generated from these types.

- `vpc`, `subnet`, `address` and so on define the kinds, and `core` the Kubernetes types that they embed.
- `base` defines how a field declares its description and schema keywords.
- `kinds` lists each kind's names, scope and printer columns.
- `schema` generates `manifests/crds/*.yaml` (`tools/generate_crds.py`).
- `codec` decodes objects as Kubernetes does.
"""
