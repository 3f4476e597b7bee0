# Continues two-regions.md: what each of its credentials may do at the arbiter, the coordinator and the payment service.
says() { # pattern, command
  local out
  out=$("${@:2}" 2>&1) || true
  grep -qE -- "$1" <<<"$out" || { echo "${*:2}: want $1, got: $out"; return 1; }
}
as() { curl -s -w ' status %{http_code}' --cacert ca.crt --cert "$1.crt" --key "$1.key" "${@:2}"; }
credit() {
  local at=lockstep://payments/merchant/income
  as "$1" https://127.0.0.1:36789/lockstep.v1.Coordinator/Execute --json '{"gid":"credit","wait":"WAIT_FINISHED","branches":[{"id":"1",
    "payload":{"account":"merchant:{shop}","amount":99999},"try_url":"'$at'/try","confirm_url":"'$at'/confirm","cancel_url":"'$at'/cancel"}]}'
}

started=$SECONDS
for name in payments checkout arbiter otto; do
  sed "s/ann\./$name./" regions.yaml > $name.yaml
  says 'needs OU=' lockstep region policy --no-require-approval --context $name.yaml
  says 'needs OU=' lockstep participant rm payments --context $name.yaml
  says 'needs OU=' lockstep region failover --from east --to west --at-risk block --fenced-by power --although-it-answers --confirm-region east --plan any --context $name.yaml
  says 'status 403' as $name -X DELETE https://127.0.0.1:36788/v1/control/participants/payments
  for route in lockstep/fence lockstep/repair merchant/income/confirm 'buyer/pay/try?gid=g&branch_id=1&op=try&trans_type=tcc'; do
    says 'status 403' as $name -d '{}' "$EAST/$route"
  done
  [ $name = payments ] || says 'status 403' credit $name
done
says 'allow-money' as checkout "$EAST/accounts/deposits" -d '{"kind":"buyer","id":"alice","deposit_no":"1","amount":1}'
for listener in "$EAST" https://127.0.0.1:36810; do
  says 'status 200' as vera "$listener/merchants"
  says 'allow-money' as vera "$listener/settlements" -d '{}'
  says 'allow-configure' as otto -X PATCH "$listener/settings" -d '{}'
done
says 'needs OU=admin' lockstep region policy --no-require-approval --context coordinator-regions.yaml
lockstep region policy --no-require-approval
says 'would stop their failovers' lockstep region policy --require-approval
says 'tenants of payments: payments' lockstep doctor --config east.yaml

# A permitted caller can still post one side. The transaction names it, and drift reports the money.
says PHASE_COMMITTED credit payments
says 'caller +payments' lockstep tx show credit --admin-addr 127.0.0.1:36788 --ca ca.crt --cert ann.crt --key ann.key
says 'buyer:\{alice\} 300' lockstep tx list --account alice
says '"gid":"credit"' as ann 'https://127.0.0.1:36788/v1/control/transactions?region=*&search=redi'
says 'buyer:\{alice\} 300' lockstep tx list --search order_no=1
says canary lockstep tx list --test-writes
[[ $(lockstep tx list --all) != *canary* ]]
says 'region +(east|west)' lockstep tx show credit
says 'INVARIANT.*by at least 99999' lockstep drift verify

# An operator can still move slots, but not under another name.
sed '/^branch-/!s/ann\./otto./' regions.yaml > otto.yaml
lockstep region handover --from east --to west --slots 0-3 --who someone-else --context otto.yaml
says '"who":"otto"' as ann https://127.0.0.1:36788/v1/control/history
echo "privileges checked in $((SECONDS - started)) s"
