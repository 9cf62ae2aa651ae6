# What somebody should look at, by failoverd's own metrics. failoverd pages by itself through its
# notify routes; these are the second, independent way, and they also see that it is gone.
#
#   promtool check rules alerts.yml && promtool test rules *.test.yml
groups:
  - name: failoverd
    rules:
      # While a region has lost several services, one alert without the label `service` stands for them all.
      - record: job_region:failoverd_services_down:several
        expr: sum by (job, region) (max by (job, region, service) (failoverd_service_down{region!=""})) > 1
      - record: job_region:failoverd_standbys_down:several
        expr: sum by (job, region) (max by (job, region, service) (failoverd_service_standby_state{state="down"})) > 1

      - alert: FailoverdDown
        # By the name of its job, or by what the same target told before: where pods are found by their annotations, the
        # job has another name. Without a witness, its daemon still watches.
        expr: >-
          (up{job="failoverd"} == 0
          or (up == 0 and on (job, instance) last_over_time(failoverd_build_info[1d]))
          or (absent(failoverd_build_info) unless on () (up{job="failoverd"} == 0
          or (up == 0 and on (job, instance) last_over_time(failoverd_build_info[1d])))))
          unless on (job, instance) last_over_time(failoverd_witnessing[1d]) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "failoverd does not answer: nobody watches the primary region."
          action: "systemctl status failoverd; journalctl -u failoverd. Until it is back, fail over by the runbook."

      - alert: FailoverdWitnessDown
        expr: up == 0 and on (job, instance) last_over_time(failoverd_witnessing[1d]) == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
          summary: "A witness does not answer."
          action: "Start it again. failoverd services shows whether the other vantages still make a quorum."

      - alert: FailoverdStuck
        expr: time() - failoverd_status_timestamp_seconds > 30
        for: 30s
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "failoverd's main loop has not come round for {{ $value | humanizeDuration }}."
          action: "The watchdog restarts it; if this goes on, restart it by hand."

      - alert: FailoverdInDoubt
        expr: failoverd_in_doubt == 1
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "failoverd cannot trust its storage or its clock, and starts nothing new."
          action: "failoverd status says what is in doubt; look at the disk and the kernel's log."

      - alert: FailoverdRegionDown
        expr: job_region:failoverd_services_down:several
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-down"
          summary: "{{ $labels.region }} is down for {{ $value }} services."
          action: "failoverd status"

      - alert: FailoverdIncidentOpen
        # The services of a lost region go down some seconds apart.
        expr: max by (job, region, service) (failoverd_service_down) == 1 unless on (job, region) job_region:failoverd_services_down:several
        for: 30s
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-down"
          summary: "{{ $labels.service }} is down."
          action: "failoverd status; failoverd explain {{ $labels.service }}"

      - alert: FailoverdDecisionDue
        expr: >-
          (min by (job, region, service) (failoverd_service_decide_by_timestamp_seconds - time() < 120) unless on (job, region) job_region:failoverd_services_down:several)
          or (min by (job, region) (failoverd_service_decide_by_timestamp_seconds - time() < 120) and on (job, region) job_region:failoverd_services_down:several)
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#you-are-asked-to-approve"
          summary: "{{ or $labels.service $labels.region }}: {{ $value | humanizeDuration }} are left to decide, or the RTO is missed."
          action: "failoverd approve, or failoverd deny."

      - alert: FailoverdObjectiveMissed
        # The deadline is absent once the service is back.
        expr: >-
          (min by (job, region, service) (failoverd_service_deadline_timestamp_seconds < time()) unless on (job, region) job_region:failoverd_services_down:several)
          or (min by (job, region) (failoverd_service_deadline_timestamp_seconds < time()) and on (job, region) job_region:failoverd_services_down:several)
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-down"
          summary: "{{ or $labels.service $labels.region }}: the recovery-time objective is missed."
          action: "failoverd status"

      - alert: FailoverdRunParked
        expr: max by (job, service, procedure) (failoverd_service_run{state="stopped"})
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-stopped"
          summary: "{{ $labels.service }}: the {{ $labels.procedure }} stands still and waits for a person."
          action: "failoverd status names the step; then retry, skip or abort."

      - alert: FailoverdNotificationsUndelivered
        expr: failoverd_notifications_undelivered > 0
        for: 2m
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "{{ $value }} notices wait for the route {{ $labels.route }}: failoverd may be paging nobody."
          action: "failoverd status; look at the notify routes."

      - alert: FailoverdResponseOverdue
        # The last line is for incidents that a person has declared.
        expr: >-
          (max by (job, region, service) (failoverd_service_response_overdue) unless on (job, region) job_region:failoverd_services_down:several)
          or (max by (job, region) (failoverd_service_response_overdue) and on (job, region) job_region:failoverd_services_down:several)
          or max by (job, scenario) (failoverd_response_overdue == 1 unless on (job, scenario) failoverd_scenario_info)
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#nobody-has-responded"
          summary: "{{ or $labels.service $labels.region $labels.scenario }}: nobody has answered within the time that its severity allows."
          action: "failoverd ack"

      - alert: FailoverdStatusUpdateLate
        expr: time() - failoverd_status_update_due_timestamp_seconds > 60
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "{{ $labels.scenario }}: people wait for an update for {{ $value | humanizeDuration }}."
          action: "failoverd status; failoverd notices"

      - alert: FailoverdNoticeGivenUp
        expr: increase(failoverd_notifications_total{result="given_up"}[1h]) > 0
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "A notice for the route {{ $labels.route }} was given up: somebody was not told."
          action: "failoverd notices"

      - alert: FailoverdDutyOverdue
        expr: failoverd_follow_ups_overdue > 0
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-task-is-open"
          summary: "{{ $value }} follow-ups of the kind {{ $labels.follow_up }} are overdue."
          action: "failoverd follow-up list; failoverd follow-up done INCIDENT {{ $labels.follow_up }}"

      - alert: FailoverdHealthSwitchUnknown
        expr: failoverd_health_switch < 0
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "The setting of the health switch {{ $labels.switch }} cannot be read: checkers are answered 503."
          action: "The log names its file: put it right, or delete it to begin with its initial state."

      - alert: FailoverdIsolated
        expr: failoverd_isolated == 1
        for: 1m
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
          summary: "failoverd is cut off itself: it sees nothing and will not act."
          action: "Check the network of its host."

      - alert: FailoverdBlind
        expr: failoverd_probe_health{health="unknown"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
          summary: "Probe {{ $labels.probe }} has not been able to look for five minutes."
          action: "failoverd status names the cause; often a credential or a resolver."

      - alert: FailoverdProbeFlapping
        expr: failoverd_probe_flapping == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
          summary: "Probe {{ $labels.probe }} goes up and down again and again: a scenario that needs it to be down holds."
          action: "failoverd status; look at the target, and at the network to it."

      - alert: FailoverdPaused
        expr: failoverd_paused == 1
        for: 2h
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "failoverd has been paused for two hours: no failover will be started."
          action: "failoverd resume"

      - alert: FailoverdObjectiveOutOfReach
        expr: >-
          max by (job, service) ((failoverd_rto_budget_seconds > failoverd_rto_seconds)
          * on (job, instance, scenario) group_left (service) failoverd_scenario_info)
        for: 10m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
          summary: "{{ $labels.service }}: the plan takes longer ({{ $value | humanizeDuration }}) than its RTO allows."
          action: "failoverd check; make the plan shorter, or the objective honest."

      - alert: FailoverdPlanTooSlow
        expr: >-
          max by (job, service) ((failoverd_plan_recovery_seconds > failoverd_plan_rto_seconds)
          * on (job, instance, scenario) group_left (service) failoverd_scenario_info)
        for: 10m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
          summary: "{{ $labels.service }}: by what runs and drills took, it recovers in {{ $value | humanizeDuration }}, which is above its RTO."
          action: "failoverd plan {{ $labels.service }} names the steps; make them quicker, or the objective honest."

      - alert: FailoverdDrillFailed
        expr: time() - failoverd_drill_last_timestamp_seconds{verdict="failed"} < 86400
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
          summary: "The drill of {{ $labels.plan }} on {{ $labels.target }} failed: the real thing may fail as well."
          action: "failoverd drill --list; failoverd runs RUN"

      - alert: FailoverdBackupOld
        # The test of a declared backup has a schedule of its own, and the two alerts below.
        expr: time() - max by (job, plan) (failoverd_backup_verified_timestamp_seconds{plan!~".+-backup-test-.+"}) > 2 * 86400
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
          summary: "The newest backup that {{ $labels.plan }} has proved is {{ $value | humanizeDuration }} old."
          action: "failoverd drill --list; failoverd runs. For backups that are not daily, change this alert."

      - alert: FailoverdBackupTestFailed
        expr: max by (job, service) (failoverd_service_backup_test_failed) == 1
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
          summary: "The backup of {{ $labels.service }} has failed its test: deleted data may not come back."
          action: "failoverd services {{ $labels.service }} says why; then failoverd drill {{ $labels.service }} --target backup."

      - alert: FailoverdBackupTestOverdue
        expr: time() > max by (job, service) (failoverd_service_backup_overdue_timestamp_seconds)
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
          summary: "The scheduled test of the backup of {{ $labels.service }} is overdue."
          action: "failoverd drill {{ $labels.service }} --target backup"

      - alert: FailoverdLossAboveObjective
        expr: max by (job, service) (failoverd_service_predicted_loss_seconds > failoverd_service_rpo_seconds)
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-unprotected"
          summary: "{{ $labels.service }}: a failover now would lose {{ $value | humanizeDuration }} of data, above the RPO."
          action: "Look at the replication; an automatic failover would be held."

      - alert: FailoverdTwoPrimaries
        # The daemon fences an old primary that returns within seconds.
        expr: max by (job, service) (failoverd_service_two_primaries) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#two-primaries"
          summary: "{{ $labels.service }}: two servers take writes, and what goes to one is missing on the other."
          action: "Fence one of them now; failoverd status names them."

      - alert: FailoverdLossUnderpredicted
        expr: increase(failoverd_loss_underpredicted_total[1h]) > 0
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#something-happened-once"
          summary: "A failover lost more data than was predicted."
          action: "Keep the old primary until somebody has looked at it; failoverd runs RUN has both figures."

      - alert: FailoverdRestarting
        expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) (process_start_time_seconds{job="failoverd"} or failoverd_build_info)
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "failoverd restarted {{ $value }} times within 15 minutes."
          action: "journalctl -u failoverd"

      - alert: FailoverdReloadRefused
        expr: increase(failoverd_config_reloads_total{result="refused"}[15m]) > 0
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "A new configuration was refused; the old one stays in force."
          action: "failoverd check"

      - alert: FailoverdJournalGrows
        expr: delta(failoverd_journal_records[1d]) > 5000
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
          summary: "The journal has grown by {{ $value | humanize }} records in a day: something changes all the time."
          action: "failoverd incidents shows what; often a probe that flaps."

      - alert: FailoverdSlowDisk
        expr: histogram_quantile(0.99, rate(failoverd_journal_append_seconds_bucket[10m])) > 0.5
        for: 10m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
          summary: "Writing the journal takes {{ $value | humanizeDuration }}: every step of a failover waits for it."
          action: "Look at the disk of the state directory."

      - alert: FailoverdStandbyRegionDown
        expr: job_region:failoverd_standbys_down:several
        for: 10m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-unprotected"
          summary: "{{ $labels.region }} is down as a standby of {{ $value }} services."
          action: "failoverd services"

      - alert: FailoverdServiceUnprotected
        # The reasons that are left out are configured, or end by themselves.
        expr: >-
          max by (job, service) (failoverd_service_unprotected{reason!~"alert_only|no_plan|run_active|warming_up|cool_down"})
          unless on (job, service) (failoverd_service_down == 1 or (failoverd_service_standby_state{state="down"}
          and on (job, region) job_region:failoverd_standbys_down:several))
        for: 10m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-unprotected"
          summary: "{{ $labels.service }} could not be failed over now."
          action: "failoverd services names the reason."

      - alert: FailoverdPlanNotReady
        # The plans of a declared service count toward its protection.
        expr: failoverd_readiness{verdict="not_ready"} == 1 unless on (job, plan) failoverd_plan_info
        for: 15m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
          summary: "Plan {{ $labels.plan }} could not be carried out now."
          action: "failoverd readiness {{ $labels.plan }}"

      - alert: FailoverdReadinessUnknown
        expr: failoverd_readiness{verdict="unknown"} == 1 unless on (job, plan) failoverd_plan_info
        for: 2h
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
          summary: "For two hours nobody could tell whether plan {{ $labels.plan }} could be carried out."
          action: "failoverd readiness {{ $labels.plan }} names what could not be looked at; often a right."

      - alert: FailoverdReadinessOld
        expr: time() - min by (job, instance) (failoverd_readiness_timestamp_seconds) > 3600 unless on (instance) failoverd_run_active == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
          summary: "A plan was last looked at {{ $value | humanizeDuration }} ago."
          action: "failoverd readiness --now; with a longer readiness.every, change this alert."

      - alert: FailoverdNobodyLeads
        expr: failoverd_has_leader == 0
        for: 1m
        labels: {severity: page}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
          summary: "As {{ $labels.instance }} sees it, no member leads: no failover is started."
          action: "failoverd members; look at the etcd cluster."

      - alert: FailoverdStateStoreOutOfReach
        expr: failoverd_state_store_reached == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
          summary: "{{ $labels.instance }} cannot use the state store, and cannot take over."
          action: "failoverd members on that machine says why."
