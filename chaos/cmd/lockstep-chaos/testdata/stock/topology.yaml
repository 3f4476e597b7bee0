# A table as applications have them. The tests of lockstep dev use it too.
participant:
  name: stock
  env: {STOCK_DATABASE: "{db_name}"}
  migrate: [python3, "{topology_dir}/migrate.py", "{region}"]
  adopt: /adoption
  command: [lockstep-participants, sidecar, "--config={topology_dir}/stock.yaml", "--db={db}", "--barrier-schema={barrier_schema}",
    "--listen={listen}", "--coordinator={coordinator}", "--participant={participant}"]
  ready: /readyz
  account_field: item
  account_id: "1,{n}"
  first_number: 100
  scale: 2
  overdraft: 500
  pay: {try: /take/try, confirm: /take/confirm, cancel: /take/cancel}
  receive: {try: /put/try, confirm: /put/confirm, cancel: /put/cancel}
  payload: '{"item":"{account}","kilos":"{amount}"}'
  open_path: /accounts
  open: '{"id":"{account}","row":{"onHand":{amount},"code":"C{n}"}}'
  balances: /balances
  replicated: {table: Stock, id: [warehouse, item], available: onHand}
