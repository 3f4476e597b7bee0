apiVersion: v2
name: lockstep
description: One region of Lockstep, a distributed TCC transaction coordinator, and members of its arbiter
type: application
version: 0.1.0
kubeVersion: ">=1.27.0-0"
