# promtool test rules daily-alerts.test.yml
# Every rule is evaluated at every interval, so a test that spans a day needs a long one.
rule_files: [alerts.yml]
evaluation_interval: 10m
tests:
  - name: a journal that grows all the time, and one that does not
    interval: 10m
    input_series:
      - {series: 'failoverd_journal_records{instance="a"}', values: '0+100x200'}
      - {series: 'failoverd_journal_records{instance="b"}', values: '0+10x200'}
    alert_rule_test:
      - {eval_time: 1h, alertname: FailoverdJournalGrows}
      - eval_time: 30h
        alertname: FailoverdJournalGrows
        exp_alerts:
          - exp_labels: {severity: ticket, instance: a}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-probe-is-unknown-down-or-flapping"
              summary: "The journal has grown by 14.4k records in a day: something changes all the time."
              action: "failoverd incidents shows what; often a probe that flaps."

  - name: a backup that no drill has proved for days
    interval: 10m
    input_series:
      - {series: 'failoverd_backup_verified_timestamp_seconds{instance="a", plan="test-backup"}', values: '-86400x200'}
      - {series: 'failoverd_backup_verified_timestamp_seconds{instance="a", plan="shop-backup-test-east"}', values: '-86400x200'}
    alert_rule_test:
      - {eval_time: 23h, alertname: FailoverdBackupOld}
      - eval_time: 25h
        alertname: FailoverdBackupOld
        exp_alerts:
          - exp_labels: {severity: ticket, plan: test-backup}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
              summary: "The newest backup that test-backup has proved is 2d 1h 0m 0s old."
              action: "failoverd drill --list; failoverd runs. For backups that are not daily, change this alert."

  - name: the test of a declared backup fails, and another is overdue
    interval: 10m
    input_series:
      - {series: 'failoverd_service_backup_test_failed{instance="a", service="shop"}', values: '0x6 1x20'}
      - {series: 'failoverd_service_backup_overdue_timestamp_seconds{instance="a", service="mail"}', values: '7200x30'}
    alert_rule_test:
      - {eval_time: 1h, alertname: FailoverdBackupTestFailed}
      - {eval_time: 1h, alertname: FailoverdBackupTestOverdue}
      - eval_time: 3h
        alertname: FailoverdBackupTestFailed
        exp_alerts:
          - exp_labels: {severity: ticket, service: shop}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
              summary: "The backup of shop has failed its test: deleted data may not come back."
              action: "failoverd services shop says why; then failoverd drill shop --target backup."
      - eval_time: 3h
        alertname: FailoverdBackupTestOverdue
        exp_alerts:
          - exp_labels: {severity: ticket, service: mail}
            exp_annotations:
              manual: "file:///usr/share/doc/failoverd/on-call.md#a-run-has-started-or-failed"
              summary: "The scheduled test of the backup of mail is overdue."
              action: "failoverd drill mail --target backup"
