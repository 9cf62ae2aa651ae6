# promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a quiet daemon alerts nobody
    interval: 15s
    input_series:
      - {series: 'up{job="failoverd", instance="a"}', values: '1x40'}
      - {series: 'failoverd_build_info{instance="a", version="1"}', values: '1x40'}
      - {series: 'failoverd_service_down{instance="a", service="shop", region="east"}', values: '0x40'}
      - {series: 'failoverd_in_doubt{instance="a"}', values: '0x40'}
      - {series: 'failoverd_service_run{instance="a", service="shop", procedure="reprotect", state="running"}', values: '1x40'}
      - {series: 'failoverd_paused{instance="a"}', values: '1x40'}
      - {series: 'failoverd_health_switch{instance="a", switch="us-west-2"}', values: '0x40'}
      - {series: 'failoverd_notifications_undelivered{instance="a", route="chat"}', values: '0 1 0 1 0x36'}
      - {series: 'failoverd_status_timestamp_seconds{instance="a"}', values: '0+15x40'}
      - {series: 'failoverd_rto_seconds{instance="a", scenario="outage"}', values: '900x40'}
      - {series: 'failoverd_rto_budget_seconds{instance="a", scenario="outage"}', values: '400x40'}
    alert_rule_test:
      - {eval_time: 9m, alertname: FailoverdDown}
      - {eval_time: 9m, alertname: FailoverdStuck}
      - {eval_time: 9m, alertname: FailoverdInDoubt}
      - {eval_time: 9m, alertname: FailoverdIncidentOpen}
      - {eval_time: 9m, alertname: FailoverdRunParked}
      - {eval_time: 9m, alertname: FailoverdNotificationsUndelivered}
      - {eval_time: 9m, alertname: FailoverdPaused}
      - {eval_time: 9m, alertname: FailoverdObjectiveOutOfReach}
      - {eval_time: 9m, alertname: FailoverdHealthSwitchUnknown}

  - name: a plan that is too slow by what was measured, and a drill that failed
    interval: 15s
    input_series:
      - {series: 'failoverd_plan_recovery_seconds{instance="a", plan="failover", scenario="outage"}', values: '960x60'}
      - {series: 'failoverd_scenario_info{instance="a", scenario="outage", service="shop"}', values: '1x60'}
      - {series: 'failoverd_plan_rto_seconds{instance="a", plan="failover", scenario="outage"}', values: '900x60'}
      - {series: 'failoverd_drill_last_timestamp_seconds{instance="a", plan="failover", target="staging", verdict="failed"}', values: '0x60'}
      - {series: 'failoverd_drill_last_timestamp_seconds{instance="a", plan="failover", target="other", verdict="passed"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 9m, alertname: FailoverdPlanTooSlow}
      - eval_time: 11m
        alertname: FailoverdPlanTooSlow
        exp_alerts:
          - exp_labels: {severity: ticket, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
              summary: "shop: by what runs and drills took, it recovers in 16m 0s, which is above its RTO."
              action: "failoverd plan shop names the steps; make them quicker, or the objective honest."
      - eval_time: 11m
        alertname: FailoverdDrillFailed
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, plan: failover, target: staging, verdict: failed}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
              summary: "The drill of failover on staging failed: the real thing may fail as well."
              action: "failoverd drill --list; failoverd runs RUN"

  - name: a probe that flaps on
    interval: 15s
    input_series:
      - {series: 'failoverd_probe_flapping{instance="a", probe="api", region=""}', values: '0x4 1x40'}
      - {series: 'failoverd_probe_flapping{instance="a", probe="db", region=""}', values: '0x4 1x10 0x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: FailoverdProbeFlapping}
      - eval_time: 7m
        alertname: FailoverdProbeFlapping
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, probe: api}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
              summary: "Probe api goes up and down again and again: a scenario that needs it to be down holds."
              action: "failoverd status; look at the target, and at the network to it."

  - name: a health switch that nobody knows
    interval: 15s
    input_series:
      - {series: 'failoverd_health_switch{instance="a", switch="us-east-1"}', values: '1x4 -1x4 0x4'}
      - {series: 'failoverd_health_switch{instance="a", switch="us-west-2"}', values: '0x12'}
    alert_rule_test:
      - {eval_time: 1m, alertname: FailoverdHealthSwitchUnknown}
      - eval_time: 2m
        alertname: FailoverdHealthSwitchUnknown
        exp_alerts:
          - exp_labels: {severity: page, instance: a, switch: us-east-1}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
              summary: "The setting of the health switch us-east-1 cannot be read: checkers are answered 503."
              action: "The log names its file: put it right, or delete it to begin with its initial state."
      - {eval_time: 3m, alertname: FailoverdHealthSwitchUnknown}

  - name: a daemon that is gone is missed, also where Prometheus forgot it
    interval: 15s
    input_series:
      - {series: 'up{job="failoverd", instance="a"}', values: '1x4 0x8 _x40'}
    alert_rule_test:
      - eval_time: 2m30s
        alertname: FailoverdDown
        exp_alerts:
          - exp_labels: {severity: page, job: failoverd, instance: a}
            exp_annotations: &down
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
              summary: "failoverd does not answer: nobody watches the primary region."
              action: "systemctl status failoverd; journalctl -u failoverd. Until it is back, fail over by the runbook."
      - eval_time: 12m
        alertname: FailoverdDown
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations: *down

  - name: one that is found by its annotations is missed under any job
    interval: 15s
    input_series:
      - {series: 'up{job="kubernetes-pods", instance="a"}', values: '1x4 0x40'}
      - {series: 'up{job="kubernetes-pods", instance="other"}', values: '0x44'}
      - {series: 'failoverd_build_info{job="kubernetes-pods", instance="a", version="1"}', values: '1x4 _x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: FailoverdDown}
      - eval_time: 8m
        alertname: FailoverdDown
        exp_alerts:
          - exp_labels: {severity: page, job: kubernetes-pods, instance: a}
            exp_annotations: *down

  - name: a lost witness is not taken for the daemon
    interval: 15s
    input_series:
      - {series: 'up{job="failoverd", instance="witness"}', values: '1x4 0x40'}
      - {series: 'failoverd_witnessing{job="failoverd", instance="witness"}', values: '1x4 _x40'}
      - {series: 'failoverd_build_info{job="failoverd", instance="a", version="1"}', values: '1x44'}
    alert_rule_test:
      - {eval_time: 8m, alertname: FailoverdDown}
      - eval_time: 8m
        alertname: FailoverdWitnessDown
        exp_alerts:
          - exp_labels: {severity: ticket, job: failoverd, instance: witness}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
              summary: "A witness does not answer."
              action: "Start it again. failoverd services shows whether the other vantages still make a quorum."

  - name: a stuck loop, and time running out for an approval
    interval: 15s
    input_series:
      - {series: 'failoverd_status_timestamp_seconds{instance="a"}', values: '0 15 30 30x40'}
      - {series: 'failoverd_service_decide_by_timestamp_seconds{instance="a", service="shop"}', values: '400x40'}
      - {series: 'failoverd_service_deadline_timestamp_seconds{instance="a", service="shop"}', values: '450x40'}
    alert_rule_test:
      - eval_time: 3m
        alertname: FailoverdStuck
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
              summary: "failoverd's main loop has not come round for 2m 30s."
              action: "The watchdog restarts it; if this goes on, restart it by hand."
      - {eval_time: 4m, alertname: FailoverdDecisionDue}
      - eval_time: 5m
        alertname: FailoverdDecisionDue
        exp_alerts:
          - exp_labels: {severity: page, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#you-are-asked-to-approve"
              summary: "shop: 1m 40s are left to decide, or the RTO is missed."
              action: "failoverd approve, or failoverd deny."
      - {eval_time: 7m, alertname: FailoverdObjectiveMissed}
      - eval_time: 8m
        alertname: FailoverdObjectiveMissed
        exp_alerts:
          - exp_labels: {severity: page, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-down"
              summary: "shop: the recovery-time objective is missed."
              action: "failoverd status"

  - name: nobody answers, an update is late, a notice is given up, a follow-up is overdue
    interval: 15s
    input_series:
      - {series: 'failoverd_service_response_overdue{instance="a", service="shop"}', values: '_x4 1x40'}
      - {series: 'failoverd_status_update_due_timestamp_seconds{instance="a", scenario="outage"}', values: '30x40'}
      - {series: 'failoverd_notifications_total{instance="a", route="pager", result="given_up"}', values: '0x8 1x40'}
      - {series: 'failoverd_follow_ups_overdue{instance="a", follow_up="post-mortem"}', values: '0x4 2x40'}
    alert_rule_test:
      - {eval_time: 30s, alertname: FailoverdResponseOverdue}
      - eval_time: 1m15s
        alertname: FailoverdResponseOverdue
        exp_alerts:
          - exp_labels: {severity: page, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#nobody-has-responded"
              summary: "shop: nobody has answered within the time that its severity allows."
              action: "failoverd ack"
      - {eval_time: 1m15s, alertname: FailoverdStatusUpdateLate}
      - eval_time: 2m
        alertname: FailoverdStatusUpdateLate
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, scenario: outage}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
              summary: "outage: people wait for an update for 1m 30s."
              action: "failoverd status; failoverd notices"
      - {eval_time: 1m45s, alertname: FailoverdNoticeGivenUp}
      - eval_time: 3m
        alertname: FailoverdNoticeGivenUp
        exp_alerts:
          - exp_labels: {severity: page, instance: a, route: pager, result: given_up}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-daemon-needs-you"
              summary: "A notice for the route pager was given up: somebody was not told."
              action: "failoverd notices"
      - eval_time: 2m
        alertname: FailoverdDutyOverdue
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, follow_up: post-mortem}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-task-is-open"
              summary: "2 follow-ups of the kind post-mortem are overdue."
              action: "failoverd follow-up list; failoverd follow-up done INCIDENT post-mortem"
  - name: a service that is unprotected for changing reasons, and one that only alerts
    interval: 1m
    input_series:
      - {series: 'failoverd_service_unprotected{instance="a", service="shop", reason="backup_down"}', values: '1x6 stale'}
      - {series: 'failoverd_service_unprotected{instance="a", service="shop", reason="data_loss"}', values: '_x7 1x20'}
      - {series: 'failoverd_service_unprotected{instance="a", service="new", reason="alert_only"}', values: '1x30'}
    alert_rule_test:
      - {eval_time: 8m, alertname: FailoverdServiceUnprotected}
      - eval_time: 12m
        alertname: FailoverdServiceUnprotected
        exp_alerts:
          - exp_labels: {severity: ticket, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-service-is-unprotected"
              summary: "shop could not be failed over now."
              action: "failoverd services names the reason."
  - name: a plan that is not ready, and one that nobody has looked at
    interval: 1m
    input_series:
      - {series: 'failoverd_readiness{instance="a", plan="failover", verdict="ready"}', values: '1x10 0x200'}
      - {series: 'failoverd_readiness{instance="a", plan="failover", verdict="not_ready"}', values: '0x10 1x200'}
      - {series: 'failoverd_readiness{instance="a", plan="other", verdict="unknown"}', values: '1x210'}
      - {series: 'failoverd_readiness_timestamp_seconds{instance="a", plan="old"}', values: '0x210'}
      - {series: 'failoverd_readiness{instance="a", plan="shop-fence-east", verdict="not_ready"}', values: '1x210'}
      - {series: 'failoverd_plan_info{instance="a", plan="shop-fence-east", service="shop"}', values: '1x210'}
      - {series: 'failoverd_run_active{instance="a"}', values: '0x210'}
    alert_rule_test:
      - {eval_time: 20m, alertname: FailoverdPlanNotReady}
      - eval_time: 30m
        alertname: FailoverdPlanNotReady
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, plan: failover, verdict: not_ready}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
              summary: "Plan failover could not be carried out now."
              action: "failoverd readiness failover"
      - {eval_time: 100m, alertname: FailoverdReadinessUnknown}
      - eval_time: 130m
        alertname: FailoverdReadinessUnknown
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a, plan: other, verdict: unknown}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
              summary: "For two hours nobody could tell whether plan other could be carried out."
              action: "failoverd readiness other names what could not be looked at; often a right."
      - {eval_time: 60m, alertname: FailoverdReadinessOld}
      - eval_time: 70m
        alertname: FailoverdReadinessOld
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-plan-is-not-ready"
              summary: "A plan was last looked at 1h 10m 0s ago."
              action: "failoverd readiness --now; with a longer readiness.every, change this alert."
  - name: several daemons of which nobody leads, and one that is cut off
    interval: 15s
    input_series:
      - {series: 'failoverd_has_leader{instance="a"}', values: '1x8 0x40'}
      - {series: 'failoverd_state_store_reached{instance="b"}', values: '1x8 0x40'}
    alert_rule_test:
      - {eval_time: 2m, alertname: FailoverdNobodyLeads}
      - eval_time: 4m
        alertname: FailoverdNobodyLeads
        exp_alerts:
          - exp_labels: {severity: page, instance: a}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
              summary: "As a sees it, no member leads: no failover is started."
              action: "failoverd members; look at the etcd cluster."
      - {eval_time: 6m, alertname: FailoverdStateStoreOutOfReach}
      - eval_time: 8m
        alertname: FailoverdStateStoreOutOfReach
        exp_alerts:
          - exp_labels: {severity: ticket, instance: b}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#the-cluster-needs-you"
              summary: "b cannot use the state store, and cannot take over."
              action: "failoverd members on that machine says why."
  - name: a lost region is one alert, until one service is left down, and then one about its standbys
    interval: 15s
    input_series:
      - {series: 'failoverd_service_down{instance="a", service="auth", region="east"}', values: '1x19 stale'}
      - {series: 'failoverd_service_down{instance="a", service="shop", region="east"}', values: '0 1x38 stale'}
      - {series: 'failoverd_service_deadline_timestamp_seconds{instance="a", service="auth", region="east"}', values: '180x19 stale'}
      - {series: 'failoverd_service_deadline_timestamp_seconds{instance="a", service="shop", region="east"}', values: '180x39 stale'}
      - {series: 'failoverd_service_standby_state{instance="a", service="auth", region="east", state="down"}', values: '_x20 1x80'}
      - {series: 'failoverd_service_standby_state{instance="a", service="shop", region="east", state="down"}', values: '_x40 1x60'}
      - {series: 'failoverd_service_unprotected{instance="a", service="shop", reason="no_standby"}', values: '_x40 1x60'}
    promql_expr_test:
      - expr: count by (alertname, region, service) (ALERTS{alertstate="firing", alertname!="FailoverdDown"})
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="FailoverdRegionDown", region="east"}', value: 1}
          - {labels: '{alertname="FailoverdObjectiveMissed", region="east"}', value: 1}
      - expr: count by (alertname, region, service) (ALERTS{alertstate="firing", alertname!="FailoverdDown"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="FailoverdIncidentOpen", region="east", service="shop"}', value: 1}
          - {labels: '{alertname="FailoverdObjectiveMissed", region="east", service="shop"}', value: 1}
      - expr: count by (alertname, region, service) (ALERTS{alertstate="firing", alertname!="FailoverdDown"})
        eval_time: 22m
        exp_samples:
          - {labels: '{alertname="FailoverdStandbyRegionDown", region="east"}', value: 1}

  - name: another program on the same instance is not failoverd
    interval: 15s
    input_series:
      - {series: 'up{job="pods", instance="host"}', values: '1x40'}
      - {series: 'failoverd_build_info{job="pods", instance="host", version="1"}', values: '1x40'}
      - {series: 'up{job="node", instance="host"}', values: '0x40'}
      - {series: 'process_start_time_seconds{job="node", instance="host"}', values: '0+15x40'}
    alert_rule_test:
      - {eval_time: 9m, alertname: FailoverdDown}
      - {eval_time: 9m, alertname: FailoverdRestarting}
