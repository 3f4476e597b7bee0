table: Stock
id: [warehouse, item]
account_field: item
columns:
  onHand: {type: decimal, scale: 2, min: -5}
  code: {type: text}
branches:
  take: {try: {onHand: -decimal(payload.kilos)}}
  put: {confirm: {onHand: decimal(payload.kilos)}}
