"""The Kubernetes client. It reads and writes objects and contains no networking logic.

- Reading: `cache` runs a `reflector` for each kind, which lists and watches through `connection` and feeds the World.
  `known` decides which version of an object is newest.
- Writing: `plan` computes the requests for an object, and `writer` sends and retries them. Each reply goes into the
  cache, so the next plan sees it.
- `events` posts events, `lease` elects the leader, and `credentials` finds the server and refreshes the token.
- `blocking` sends single requests for processes without an event loop.
"""
