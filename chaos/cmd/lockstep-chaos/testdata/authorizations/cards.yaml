table: cards
id: id
account_field: card
columns: {free: {min: 0}, held: {min: 0}}
history: {statement: {amount: integer}}
branches:
  pay:
    try: {free: -payload.amount, held: payload.amount}
    confirm: {held: -payload.amount}
    append: {statement: {amount: -payload.amount}}
  receive:
    confirm: {free: payload.amount}
    append: {statement: {amount: payload.amount}}
  authorize:
    try: {free: -payload.amount}
    confirm: {held: payload.amount}
  capture:
    try: {held: -payload.captured}
    append: {statement: {amount: -payload.captured}}
  settle:
    confirm: {free: payload.captured}
    append: {statement: {amount: payload.captured}}
  release:
    try: {held: -payload.amount}
    confirm: {free: payload.amount}
