# For lockstep dev and lockstep-chaos ci, both with --survive region. See docs/sidecar.md.
participant:
  name: shop
  command: [lockstep-participants, sidecar, "--config={topology_dir}/shop.yaml", --create-tables, "--db={db}",
    "--barrier-schema={barrier_schema}", "--listen={listen}", "--coordinator={coordinator}", "--participant={participant}"]
  ready: /readyz
  requests:
    - name: sign-up
      values: {id: uuid_hex}
      branches: [{name: sign-up, payload: '{"id":"{id}","email":"{id}@example.com","name":"A customer"}'}]
    - name: deposit
      after: sign-up
      branches: [{name: deposit, payload: '{"wallet":"{id}","amount":1000}'}]
    - name: change-email # There are few addresses, so customers compete for them.
      values: {customer: {from: deposit}, n: {min: 1, max: 40}}
      branches: [{name: change-email, payload: '{"id":"{customer.id}","email":"{n}@example.com"}'}]
    - name: add-article
      values: {sku: uuid_hex}
      branches: [{name: add-article, payload: '{"sku":"{sku}","qty":100}'}]
    - name: checkout
      weight: 4
      values: {order: uuid_hex, buyer: {from: deposit}, article: {from: add-article}, qty: {min: 1, max: 3}, total: {expr: qty * 10}}
      branches:
        - name: checkout
          payload: '{"id":"{order}","buyer":"{buyer.id}","total":{total},"items":[{"sku":"{article.sku}","qty":{qty}}],"hold_for":"72h"}'
    - name: capture
      after: checkout
      weight: 2
      values: {merchant: {from: deposit}, part: {min: 1, max: total}}
      branches: [{name: capture, payload: '{"order":"{order}","merchant":"{merchant.id}","amount":{part}}'}]
    - name: erase
      after: sign-up
      branches: [{name: erase, payload: '{"id":"{id}","orders":[]}'}]
  invariants:
    - name: orders and captures conserve money # Only deposits add money, 1,000 at a time.
      sql: |
        SELECT total FROM (SELECT (SELECT coalesce(sum(balance), 0) FROM wallets) + (SELECT coalesce(sum(remaining), 0) FROM holds) AS total) money
        WHERE total % 1000 <> 0
    - name: items match the stock
      sql: SELECT sku, on_hand FROM stock WHERE on_hand + (SELECT coalesce(sum(qty), 0) FROM items WHERE items.sku = stock.sku) <> 100
    - name: each order is whole
      sql: SELECT id FROM orders WHERE id NOT IN (SELECT order_id FROM items) OR id NOT IN (SELECT order_id FROM holds)
    - name: addresses are unique
      sql: SELECT min(id) FROM customers GROUP BY email HAVING count(*) > 1
