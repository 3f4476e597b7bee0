# For lockstep dev and lockstep-chaos ci, both with --survive region. See docs/sidecar.md.
participant:
  name: shop
  command: [lockstep-participants, sidecar, "--config={topology_dir}/shop.yaml", --create-tables, "--db={db}",
    "--barrier-schema={barrier_schema}", "--listen={listen}", "--coordinator={coordinator}", "--participant={participant}"]
  ready: /readyz
