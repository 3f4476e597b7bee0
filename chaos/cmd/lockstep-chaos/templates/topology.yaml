{{- $payload := quote (printf `{%s:"{account}",%s:{amount}}` (json .AccountField) (json .AmountField)) -}}
# Read by lockstep-chaos ci. The format is in docs/reference/topology-file.md of the Lockstep manual.
# Add further participants to the list, and every transaction will span all of them.
participants:
  - name: participant
    # Started once per region. {db} is its own database, and {listen} is HOST:PORT.
    command:
      - {{if absolute .Program}}{{json .Program}}{{else}}{{json (print "{topology_dir}/" .Program)}}{{end}}
      - "--db={db}"
      - "--barrier-schema={barrier_schema}"
      - "--listen={listen}"
    ready: /lockstep/probe
    pay: {try: {{route .Pay "try" | json}}, confirm: {{route .Pay "confirm" | json}}, cancel: {{route .Pay "cancel" | json}}}
    receive: {try: {{route .Receive "try" | json}}, confirm: {{route .Receive "confirm" | json}}, cancel: {{route .Receive "cancel" | json}}}
    payload: {{$payload}}
    account_field: {{json .AccountField}}
    # A POST of open to open_path creates an account. A GET of balances returns {"ACCOUNT": amount}.
    open_path: /accounts
    open: {{$payload}}
    balances: /balances

    # If all regions use one database:
    # placement: shared

    # If you use replicated accounts, name your table and its columns:
    # replicated: {table: credits, id: id, available: free, held: held}

    # Branches that move no money, such as settings:
    # branches:
    #   - name: limit
    #     try: /limit/try
    #     confirm: /limit/confirm
    #     cancel: /limit/cancel
    #     payload: {{quote (printf `{%s:"{account}","limit":{"value":50000{amount},"version":{sequence}}}` (json .AccountField))}}
