# Users, single sign-on, TLS, the audit log and hostile clients.
lignum_test_sources(e2e_tests
  SOURCES
    hostile_client_test.cc
    login_test.cc
    security_test.cc)

lignum_python_test(audit_% EACH Events Protection Floods Tampering Outages LeaderCrashes)
lignum_python_test(secrets_% EACH Rotation MissedRotation Revocation IsolatedNode Audit)
lignum_python_test(audit_coverage)
lignum_python_test(forwarding)

foreach(test external_clients list_permissions tenants)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
lignum_python_test(outbound_tls)
lignum_python_test(sso_% EACH Expiry People Programs Proxies)
lignum_python_test(sso_keycloak TIMEOUT 900)
lignum_python_test(sso_provider TIMEOUT 900)
