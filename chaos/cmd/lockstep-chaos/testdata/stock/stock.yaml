table: Stock
id: item
account_field: item
columns:
  onHand: {min: 0}
  code: {type: text}
branches:
  take: {try: {onHand: -payload.kilos}}
  put: {confirm: {onHand: payload.kilos}}
