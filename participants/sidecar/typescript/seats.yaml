# The sidecar's file for the seat service. See docs/sidecar.md.
table: seats
id: id
account_field: seat
columns:
  passenger: {type: text, replaceable: true, nullable: true, personal: true}
lock: open_changes
history:
  bookings: {passenger: text, event: text}
branches:
  book: {payload: [passenger]}
  return: {payload: [passenger]}
