#!/usr/bin/env bash
# Builds the wheel and the npm package from a copy of their sources: build.sh VERSION DIRECTORY.
set -euo pipefail

version=${1:?usage: build.sh VERSION DIRECTORY}
mkdir -p "${2:?usage: build.sh VERSION DIRECTORY}"
out=$(cd "$2" && pwd)
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# pip and npm both accept a release's version. Any other build is ordered before every release.
if [[ $version =~ ^v?[0-9]+\.[0-9]+\.[0-9]+(-(alpha|beta|rc)\.?[0-9]+)?$ ]]; then
  wheel_version=${version#v} npm_version=${version#v}
else
  wheel_version=0.0.0+$version npm_version=0.0.0-g${version//./-}
fi

mkdir "$work/python" "$work/typescript"
cp -R python/lockstep_client ../../LICENSE "$work/python"
sed "s/^version = .*/version = \"$wheel_version\"/" python/pyproject.toml >"$work/python/pyproject.toml"
cp -R typescript/src typescript/tsconfig.json ../../LICENSE "$work/typescript"
sed "s/\"version\": .*/\"version\": \"$npm_version\",/" typescript/package.json >"$work/typescript/package.json"

# Debian's Python has pip only inside a virtual environment.
if [[ -z ${VIRTUAL_ENV:-} || ! -x $VIRTUAL_ENV/bin/pip ]]; then
  VIRTUAL_ENV=$work/venv
  python3 -m venv "$VIRTUAL_ENV"
fi
"$VIRTUAL_ENV/bin/pip" wheel --quiet --disable-pip-version-check --no-deps --wheel-dir "$out" "$work/python"

cd "$work/typescript"
npm install --loglevel=error --prefer-offline --no-audit --no-fund --ignore-scripts
npm pack --loglevel=error --ignore-scripts=false --pack-destination "$out"
