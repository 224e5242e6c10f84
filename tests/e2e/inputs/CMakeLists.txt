# Syslog and Elasticsearch, and what a node does with the records that it receives.
foreach(test crashes divert server_logs)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
lignum_python_test(elasticsearch.% EACH Bulk Rsyslog SyslogNg PythonClient NodeClients JavaClient
  ENVIRONMENT PYTHONPATH=${PROJECT_SOURCE_DIR}/build/elasticsearch)
lignum_python_test(ingest_rules.% EACH Inputs Users Retries Cluster ServiceNames SlowRules
  ParserSlots)
lignum_python_test(rule_properties.Properties FILE rule_properties_test.py)
lignum_python_test(syslog.% EACH Transports Permissions Datagrams Outages CutOff Rsyslog Senders
  SyslogNg)
# Seven reactors come with four threads in each stage of the inputs, on any machine.
lignum_python_test(syslog_several_threads FILE syslog_test.py TIMEOUT 400
  SELECT Transports Datagrams Senders Outages ENVIRONMENT LOGD_REACTOR_THREADS=7)
