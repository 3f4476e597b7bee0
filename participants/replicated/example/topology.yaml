# Build this directory as bin/credits, beside the Lockstep programs. See docs/replicated-accounts.md.
participant:
  command: [credits, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
  ready: /lockstep/probe
  pay: {try: /spend/try, confirm: /spend/confirm, cancel: /spend/cancel}
  receive: {try: /earn/try, confirm: /earn/confirm, cancel: /earn/cancel}
  payload: '{"user":"{account}","amount":{amount}}'
  account_field: user
  open_path: /accounts
  open: '{"user":"{account}","amount":{amount}}'
  balances: /balances
  replicated: {table: credits, id: id, available: free, held: held}
