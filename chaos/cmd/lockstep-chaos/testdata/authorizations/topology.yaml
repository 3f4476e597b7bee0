participant:
  name: cards
  command: [lockstep-participants, sidecar, "--config={topology_dir}/cards.yaml", --create-tables, "--db={db}",
    "--barrier-schema={barrier_schema}", "--listen={listen}", "--coordinator={coordinator}", "--participant={participant}"]
  ready: /readyz
  account_field: card
  pay: {try: /pay/try, confirm: /pay/confirm, cancel: /pay/cancel}
  receive: {try: /receive/try, confirm: /receive/confirm, cancel: /receive/cancel}
  payload: '{"card":"{account}","amount":{amount}}'
  open_path: /accounts
  open: '{"id":"{account}","row":{"free":{amount}}}'
  balances: /balances
  replicated: {table: cards, id: id, available: free, held: held}
  requests:
    - name: authorize
      weight: 3
      values: {card: account, amount: {min: 1, max: 50}}
      branches:
        - {name: authorize, payload: '{"card":"{card}","amount":{amount}}'}
    - name: capture
      after: authorize
      weight: 2
      values: {shop: account, part: {min: 1, max: amount}}
      branches:
        - {name: capture, payload: '{"card":"{card}","captured":{part}}'}
        - {name: settle, payload: '{"card":"{shop}","captured":{part}}'}
    - name: release-rest
      after: capture
      values: {rest: {expr: amount - part}}
      branches:
        - {name: release, payload: '{"card":"{card}","amount":{rest}}'}
  invariants:
    - name: money is conserved
      sql: SELECT sum(free + held) AS total FROM cards HAVING sum(free + held) <> count(*) * 1000000
    - name: statements match balances
      sql: |
        SELECT id, free, held FROM cards
        WHERE free + held <> 1000000 + (SELECT coalesce(sum(amount), 0) FROM statement WHERE account = cards.id);
