participants:
  - &sidecar
    name: wallets
    command: [lockstep-participants, sidecar, "--config={topology_dir}/wallets.yaml", --create-tables, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
    ready: /readyz
    account_field: user
    scale: 2
    open_path: /accounts
    open: '{"id":"{account}","row":{"balance":"{amount}"}}'

  - <<: *sidecar
    name: stock
    command: [lockstep-participants, sidecar, "--config={topology_dir}/stock.yaml", --create-tables, "--db={db}", "--barrier-schema={barrier_schema}", "--listen={listen}"]
    account_field: sku
    open: '{"id":"{account}","row":{"on_hand":{units}}}'
    requests:
      - name: order
        weight: 2
        values: {id: uuid, buyer: account, first: account, second: account, qty: {min: 1, max: 5}, total: {expr: (qty + 1) * 199, scale: 2}}
        branches:
          - {name: charge, participant: wallets, payload: '{"user":"{buyer}","total":"{total}"}'}
          - {name: take, payload: '{"sku":"{first}","qty":{qty},"order":"{id}"}'}
          - {name: take, payload: '{"sku":"{second}","qty":1,"order":"{id}"}'}
      - name: return
        after: order
        branches:
          - {name: return, try: /put/try, confirm: /put/confirm, cancel: /put/cancel, account: "{first}", payload: '{"sku":"{first}","qty":{qty},"order":"{id}"}'}
    invariants:
      - name: no return exceeds its order
        sql: SELECT order_id, account FROM movements GROUP BY order_id, account HAVING sum(qty) > 0
      - name: every order has both items
        sql: SELECT order_id FROM movements WHERE qty < 0 GROUP BY order_id HAVING count(*) <> 2
