# For lockstep dev and lockstep-chaos ci, after pip has installed requirements.txt and the client library. See docs/clients.md.
participant:
  name: cards
  env: {DATABASE_URL: "{db_url}"}
  migrate: [python3, "{topology_dir}/manage.py", migrate_guarded, "--db={db}"]
  command:
    - lockstep-participants
    - sidecar
    - --config={topology_dir}/cards.yaml
    - --db={db}
    - --barrier-schema={barrier_schema}
    - --listen={listen}
    - --coordinator={coordinator}
    - --participant={participant}
  ready: /readyz
  adopt: /adoption
  account_field: card
  account_id: "{n}"
  scale: 2
  pay: {try: /send/try, confirm: /send/confirm, cancel: /send/cancel}
  receive: {try: /receive/try, confirm: /receive/confirm, cancel: /receive/cancel}
  payload: '{"card":"{account}","amount":"{amount}"}'
  open_path: /accounts
  open: '{"id":"{account}","row":{"balance":"{amount}","program_id":1,"owner":"ann","active":true}}'
  balances: /balances
  replicated: {table: cards_card, id: id, available: balance}
