# Figures of an installation as a whole, however many members report them.
groups:
  - name: failoverd-recording
    rules:
      - record: job_scenario:failoverd_incident_open:max
        expr: max by (job, scenario) (failoverd_incident_open)
      # Above 1, a failover would miss its objective.
      - record: job_scenario:failoverd_recovery_per_rto:ratio
        expr: max by (job, scenario) (failoverd_plan_recovery_seconds / failoverd_plan_rto_seconds)
      - record: job_scenario:failoverd_loss_per_rpo:ratio
        expr: max by (job, scenario) (failoverd_predicted_loss_seconds / (failoverd_rpo_seconds > 0))
      - record: job_probe_result:failoverd_probe_attempts:rate5m
        expr: sum by (job, probe, result) (rate(failoverd_probe_attempts_total[5m]))
      - record: job_probe:failoverd_probe_duration_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (job, probe, le) (rate(failoverd_probe_duration_seconds_bucket[5m])))
