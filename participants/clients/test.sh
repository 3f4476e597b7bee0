#!/usr/bin/env bash
# Builds both libraries, installs them outside the checkout, and tests the installed packages.
set -euo pipefail

clients=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

python3 -m venv venv
export VIRTUAL_ENV=$work/venv PATH=$work/venv/bin:$PATH
"$clients/build.sh" v1.2.3-rc.1 packages
cp -R "$clients/testdata" "$clients"/python/tests/*.py "$clients"/typescript/tests/*.ts .
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem

pip install --quiet --disable-pip-version-check --no-compile packages/lockstep_client-1.2.3rc1-py3-none-any.whl
test -f venv/lib/python*/site-packages/lockstep_client/py.typed
python -m unittest --buffer

# The tests are compiled inside a copy of the example, against the package's declarations.
cp "$clients"/../sidecar/typescript/{*.ts,package.json,tsconfig*.json} .
npm install --loglevel=error --prefer-offline --no-audit --no-fund --ignore-scripts ./packages/lockstep-tx-client-1.2.3-rc.1.tgz
node_modules/.bin/tsc --project tsconfig.build.json
node --test --test-reporter=spec dist/*.test.js

# Both libraries then call real coordinators and sidecars, which must be in PATH.
cp -R "$clients"/../sidecar/django/* .
pip install --quiet --disable-pip-version-check --no-compile -r requirements.txt
timeout 10m lockstep dev --survive region --topology topology.yaml >dev.log &
dev=$!
trap 'if kill "$dev"; then wait; fi; rm -rf "$work"' EXIT
until [[ -f .lockstep-dev/env ]]; do
  kill -0 "$dev"
  sleep 0.2
done
# shellcheck source=/dev/null
. .lockstep-dev/env
export DATABASE_URL=sqlite:///.lockstep-dev/east/cards.db
export COORDINATOR_URLS=$EAST_HTTP,$WEST_HTTP SIDECAR_URLS=$EAST_SERVICE_CARDS,$WEST_SERVICE_CARDS
python manage.py makemigrations --check
node --test-reporter=spec dist/live.js
python manage.py test cards
