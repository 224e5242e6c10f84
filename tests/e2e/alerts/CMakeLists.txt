# Alerts, their receivers, and what colleagues share.
lignum_python_test(alerts_% EACH Rules Notifications Permissions Problems Quotas InternalAddresses
  Restore Failover)
lignum_python_test(alerts_erasing)
lignum_python_test(alerts_missed_records)
lignum_python_test(receivers_% EACH LikeAlertmanager Restrictions Places)
lignum_python_test(sharing TIMEOUT 180)
