"""Creates the tables, with one row of stock in east."""

import os
import sqlite3
import sys

with sqlite3.connect(os.environ["STOCK_DATABASE"]) as db:
    if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'Stock'").fetchone():
        db.executescript("""
            CREATE TABLE warehouse (id integer PRIMARY KEY);
            INSERT INTO warehouse VALUES (1);
            CREATE TABLE Stock (
                warehouse integer NOT NULL REFERENCES warehouse, item integer NOT NULL,
                onHand decimal(12, 2) NOT NULL CHECK (onHand >= -5), code text NOT NULL UNIQUE, note text,
                PRIMARY KEY (warehouse, item));
        """)
        if sys.argv[1] == "east":
            db.execute("INSERT INTO Stock VALUES (1, 7, -2.5, 'C7', NULL)")
