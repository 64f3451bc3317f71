"""The write path of the OVSDB client.

`committer` takes changed keys from `dirty`, encodes their differences with `transaction`, and sends them. `deferred`
and `losses` track the rows that failed. `fence` keeps a former leader from writing.
"""
