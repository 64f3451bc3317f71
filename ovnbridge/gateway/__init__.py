"""Makes the pods of both kinds of gateway forward, translate and fail over.

`common` has what both kinds need, and `egress` and `nat` the rest. All of them reach the kernel through `node/linux`.
"""
