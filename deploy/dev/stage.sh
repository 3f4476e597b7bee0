#!/usr/bin/env bash
# Usage: stage.sh NAME COMMAND...
# Runs a command, and prints how long it took. If LOCKSTEP_STAGE_LOG names a file, the time is also appended to it.
set -u
name=$1
shift
echo "==> $name"
"$@"
status=$?
result=$(printf '%3d:%02d  %s' $((SECONDS / 60)) $((SECONDS % 60)) "$name")
if ((status != 0)); then
  result+=" (failed)"
fi
echo "<== $result"
if [[ -n ${LOCKSTEP_STAGE_LOG:-} ]]; then
  echo "$result" >>"$LOCKSTEP_STAGE_LOG"
fi
exit "$status"
