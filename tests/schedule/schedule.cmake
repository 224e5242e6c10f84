# Decides which tests are slow, and how ctest runs them side by side. ctest reads this file after all
# tests have been declared, and ignores the names that a preset does not have.

# `./dev test` leaves these out unless it is given --all. A test belongs here if it takes more than
# about 5 s of CPU time or 20 s in all, or needs a browser or a third-party server. A few such tests stay
# in the default set, because they are the main test of a guarantee in the README, such as `golden`.
set_tests_properties(
  Addresses.FindsAllNodesFromOneKnownAddress Addresses.RecoversWhenNodesSwapAddresses
  CompressedSegmentTest.PreservesBytesAndPositions Corruption.NoAckAfterFilesAreRemoved
  CorruptionRuns.RecoversWithinFaultModel Disk.RestartsOnFullDiskAndTrimFreesSpaceRepeatedly
  Failover.RollingRestartLosesNothing FollowStress.NoLineIsLostOrDuplicated
  HardStateFile.AnyFlippedBitIsRepairedWithoutLoss HardStateFile.NoCrashLosesAnAcknowledgedState
  JepsenCli.FailsWhenStdoutIsNotWritable Live.ClusterSurvivesEachKindOfFault Live.DetectsLostRecords
  Live.FeaturesWorkDuringFaults Live.InterruptedRunLeavesNoProcesses LogCheck.RunsInLinearTime
  ManyNodes.AgentResumesAfterClusterGrows ManyNodes.UnresponsiveNodeDoesNotStallClients
  Memory.SurvivesOverloadInSmallContainer SecurityTest.EnablingUsersAndRotatingTokenLosesNoRecord
  Simulator.EveryBuggifyPointFiresWithoutViolation Simulator.GrowingClusterReachesTargetPlacement
  SingleRun.ShrinksCrash backup_s3 client_install compaction disk_limit_load
  elasticsearch.PythonClient elasticsearch.Rsyslog elasticsearch.SyslogNg follow_namespaces
  forwarding group_reader_KafkaClients http_certificate_expiry http_console http_console_features
  http_counts http_loki_limits_of_counts http_loki_limits_of_memory http_many_streams http_page
  http_proxy http_recipes http_reference http_search_limits http_security large_search
  operations_FollowAfterLoss operations_Membership peers pipelines search_progress sso_People
  sso_Programs syslog.Rsyslog syslog.SyslogNg upgrade
  PROPERTIES LABELS slow)

# Most tests with real processes wait for timeouts and elections, so ./dev gives ctest two slots for
# each core. These keep a core busy and have deadlines, so they take two slots.
set_tests_properties(
  Disaster.RestoresLastBackupAndClientsContinue Failover.KilledLeadersLoseNothing
  Live.ClusterSurvivesEachKindOfFault Live.FeaturesWorkDuringFaults
  Memory.SurvivesOverloadInSmallContainer SecurityTest.EnablingUsersAndRotatingTokenLosesNoRecord
  backup_s3 compaction demo disk_limit_load follow_namespaces golden http_console
  http_console_features http_page http_reference http_search_limits peers search_progress upgrade
  PROPERTIES PROCESSORS 2)

# ctest starts the longest tests first, but a new build directory has no timings yet.
set_tests_properties(
  Addresses.FindsAllNodesFromOneKnownAddress CompressedSegmentTest.PreservesBytesAndPositions
  Corruption.NoAckAfterFilesAreRemoved Failover.KilledLeadersLoseNothing
  HardStateFile.NoCrashLosesAnAcknowledgedState Live.ClusterSurvivesEachKindOfFault
  Live.FeaturesWorkDuringFaults LogCheck.RunsInLinearTime SingleRun.ShrinksCrash backup_s3
  compaction disk_limit_load golden http_console http_console_features http_page http_reference
  http_search_limits operations_Membership peers sso_Programs units upgrade
  PROPERTIES COST 60)
