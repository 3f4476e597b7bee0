# The sidecar's file for a shop. See docs/sidecar.md.
name: shop
tables:
  customers:
    id: id
    columns:
      email: {type: text, replaceable: true}
      name: {type: text}
    unique: [{columns: email, ignore_case: true}]
  wallets:
    id: id
    columns:
      balance: {min: 0}
  stock:
    id: sku
    columns:
      on_hand: {min: 0}
  orders:
    id: id
    columns:
      customer: {type: text, nullable: true, replaceable: true}
      total: {type: number}
      placed_at: {type: timestamp}
    references: {customer: customers}
  items:
    id: [order_id, sku]
    columns:
      qty: {type: number}
    references: {order_id: orders, sku: stock}
  holds: # An order's money stays here until it is captured or the hold expires.
    id: order_id
    columns:
      wallet: {type: text}
      remaining: {min: 0}
      expires_at: {type: timestamp}
    references: {order_id: orders, wallet: wallets}
    due: {at: expires_at, while: remaining, branch: void}

conserved:
  money: {columns: [wallets.balance, holds.remaining], issued_by: [deposit], destroyed_by: [withdraw]}

branches:
  sign-up:
    payload: [id, email, name]
    rows:
      - {table: customers, id: payload.id, insert: {email: payload.email, name: payload.name}}
      - {table: wallets, id: payload.id, insert: {}}
  change-email:
    payload: [id, email]
    rows:
      - {table: customers, id: payload.id, set: {email: payload.email}}
  add-article:
    payload: [sku, qty]
    rows:
      - {table: stock, id: payload.sku, insert: {on_hand: payload.qty}}
  deposit:
    payload: [wallet, amount]
    rows:
      - {table: wallets, id: payload.wallet, confirm: {balance: payload.amount}}
  withdraw:
    payload: [wallet, amount]
    rows:
      - {table: wallets, id: payload.wallet, try: {balance: -payload.amount}}
  checkout:
    payload: [id, buyer, total, items, hold_for]
    sample: {id: o1, buyer: ann, total: 30, items: [{sku: pen, qty: 2}], hold_for: 72h}
    refuse: "size(payload.items) > 0 && payload.items.all(i, i.qty > 0) ? '' : 'an order needs items with positive quantities'"
    rows:
      - {table: orders, id: payload.id, insert: {customer: payload.buyer, total: payload.total, placed_at: now}}
      - {table: items, each: payload.items, id: "[payload.id, item.sku]", insert: {qty: item.qty}}
      - {table: stock, each: payload.items, id: item.sku, try: {on_hand: -item.qty}}
      - {table: wallets, id: payload.buyer, try: {balance: -payload.total}}
      - {table: holds, id: payload.id, insert: {wallet: payload.buyer, remaining: payload.total, expires_at: now + duration(payload.hold_for)}}
  capture:
    payload: [order, merchant, amount]
    rows:
      - {table: holds, id: payload.order, try: {remaining: -payload.amount}}
      - {table: wallets, id: payload.merchant, confirm: {balance: payload.amount}}
  void: # When a hold is due, its row is the payload.
    payload: [order_id, wallet, remaining]
    rows:
      - {table: holds, id: payload.order_id, try: {remaining: -payload.remaining}, require: {wallet: payload.wallet}}
      - {table: wallets, id: payload.wallet, confirm: {balance: payload.remaining}}
  erase: # The orders stay, without their customer.
    payload: [id, orders]
    rows:
      - {table: customers, id: payload.id, delete: true}
      - {table: wallets, id: payload.id, delete: true}
      - {table: orders, each: payload.orders, id: item, replace: {customer: {from: payload.id, to: "''"}}}
      - {table: holds, each: payload.orders, id: item, delete: true, require: {wallet: payload.id}}
