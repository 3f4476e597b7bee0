table: stock
id: id
account_field: sku
columns: {on_hand: {min: 0}}
history: {movements: {qty: integer, order_id: text}}
branches:
  take:
    try: {on_hand: -payload.qty}
    append: {movements: {qty: -payload.qty, order_id: payload.order}}
  put:
    confirm: {on_hand: payload.qty}
    append: {movements: {qty: payload.qty, order_id: payload.order}}
