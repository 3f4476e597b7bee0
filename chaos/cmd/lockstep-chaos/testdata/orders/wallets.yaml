table: wallets
id: id
account_field: user
columns: {balance: {type: decimal, scale: 2, min: 0}}
branches:
  charge: {try: {balance: -decimal(payload.total)}}
