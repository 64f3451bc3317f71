"""An asyncio OVSDB client, with a replica of the server's tables and a committer that writes to them.

    server ──▶ transport ─▶ framing ─▶ session ─▶ client (Database: rows, resync, leader) ─▶ replica (natural keys)
                                                                                                  │
    server ◀── session ◀── client.transact ◀── commit/ (transaction, committer) ◀───────── engine/diff

The roles choose the database and the tables. `engine/diff.py` reads the rows through `Replica`.
"""
