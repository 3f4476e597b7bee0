# Continues two-regions.md while east runs without slots: the load balancer avoids it, and then leaves a frozen west.
only_up() { # region
  local up
  up=$(curl -sSf 'http://127.0.0.1:36798/stats;csv' | awk -F, '$2 ~ /^(east|west)-/ && $18 ~ /^UP/ {printf "%s ", $2}')
  [ "$up" = "$1-1 $1-1 $1-1 " ] || { echo "want only $1 at all three listeners, got: $up"; return 1; }
}
call "$EAST/readyz"
retry only_up west
call https://127.0.0.1:36796/api/dtmsvr/newGid

is_closed() { # port
  local code=0
  curl -s --max-time 30 --cacert ca.crt "https://127.0.0.1:$1/" || code=$?
  [ $code = 35 ] || { echo "port $1: curl ended with $code, not with an interrupted handshake"; return 1; }
}
mapfile -t frozen < west.pids
kill -STOP "${frozen[@]}"
started=$SECONDS clients=()
for port in 36795 36796 36797; do
  is_closed $port &
  clients+=($!)
done
for client in "${clients[@]}"; do wait "$client"; done
echo "sessions closed after $((SECONDS - started)) s"
call "$PAY/v1/payments" -d '{"merchant":"shop","order_no":"3","buyer":"alice","amount":100,"items":[{"sku":"book","n":1}]}'
echo "paid after $((SECONDS - started)) s"
retry only_up east
