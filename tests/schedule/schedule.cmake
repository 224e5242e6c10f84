# Decides which tests are slow, and how ctest runs them side by side. ctest reads this file after all
# tests have been declared, and ignores the names that a preset does not have.

# `./dev test` leaves these out unless it is given --all. A test belongs here if it takes more than
# about 5 s of CPU time, is a variant of another end-to-end test, or needs a browser or a third-party
# server. A few programs that take long to compile have the label in their own CMakeLists.txt. The main
# test of each feature, and of each guarantee in the README, stays in the default set.
set(slow_tests
  Addresses.FindsAllNodesFromOneKnownAddress Addresses.IsolatedNodeLogsHowToRejoin
  Addresses.NodeCanReuseAddressOfLostNode Addresses.RecoversWhenNodesSwapAddresses
  Addresses.RestartedNodeDoesNotDialReplacedNode
  Cli.AppendPrintsSummaryAfterTwoImmediateSignals ColumnSearch.AgreesWithTheMatcherOnRandomQueries
  CompressedSegmentTest.PreservesBytesAndPositions Corruption.NoAckAfterFilesAreRemoved
  CorruptionRuns.LosesGroupsButStaysSafeBeyondFaultModel CorruptionRuns.RecoversWithinFaultModel
  Disaster.RestoresLastBackupAndClientsContinue Disk.RestartsOnFullDiskAndTrimFreesSpaceRepeatedly
  Endings/LogCorruption.FlippedByteIsHarmlessOrReported/1
  Endings/LogCorruption.FlippedByteIsHarmlessOrReported/2
  Endings/VerifyCorruptionTest.EveryFlippedByteIsReportedOrUnused/0
  Endings/VerifyCorruptionTest.EveryFlippedByteIsReportedOrUnused/1
  Failover.RollingRestartLosesNothing FollowStress.NoLineIsLostOrDuplicated
  HardStateFile.AnyFlippedBitIsRepairedWithoutLoss HardStateFile.NoCrashLosesAnAcknowledgedState
  HttpAccessTest.RevokingPermissionOrKeyEndsTail JepsenCli.FailsWhenStdoutIsNotWritable
  Journal.DeliversExactlyOnceAcrossKills Live.ClusterSurvivesEachKindOfFault Live.DetectsLostRecords
  Live.FeaturesWorkDuringFaults Live.InterruptedRunLeavesNoProcesses
  Live.ClientsSucceedWhileALinkIsBroken
  ManyNodes.AgentResumesAfterClusterGrows ManyNodes.UnresponsiveNodeDoesNotStallClients
  Memory.SurvivesOverloadInSmallContainer
  SecurityTest.EnablingUsersAndRotatingTokenLosesNoRecord
  Simulator.EveryBuggifyPointFiresWithoutViolation Simulator.GrowingClusterReachesTargetPlacement
  Simulator.KafkaClientsAreDeterministicAndMakeProgress
  Simulator.PermanentLossOfHalfTheVotersLosesNoData Simulator.TierOnSmallDisks
  TierYear.UploadsAndStateStayProportionalToTheRecords
  Simulator.WipedNodeRejoinsAsNewMemberWithoutDataLoss SingleRun.ShrinksCrash
  Verify.ReportsCorruptStateDatabase alerts_Permissions alerts_missed_records audit_Floods
  audit_Outages audit_coverage backup_s3 tier_console tier_s3
  client_install compaction disk_limit_load elasticsearch.PythonClient elasticsearch.Rsyslog
  elasticsearch.JavaClient elasticsearch.NodeClients ingest_rules.Cluster ingest_rules.Retries
  syslog.CutOff syslog.Senders tutorial
  elasticsearch.SyslogNg follow_namespaces follow_pods forwarding group_reader_KafkaClients
  group_reader_Resuming http_certificate_expiry http_console http_console_features http_counts
  http_isolation http_loki_limits_of_counts http_loki_limits_of_memory http_many_streams
  http_native_port http_page http_proxy http_recipes http_reference http_search_limits http_security
  large_search operations_FollowAfterLoss operations_Membership peers pipelines search_progress
  sso_Expiry sso_People sso_Programs syslog.Outages syslog.Rsyslog syslog.SyslogNg units upgrade
  receivers_LikeAlertmanager receivers_Places scale wide_read
  http_console_logql sso_keycloak sso_provider append_cost demo_keep
  planned_restart_Haproxy planned_restart_several_threads_Haproxy
  alerts_Quotas audit_LeaderCrashes golden.line_formats group_reader_Kills group_reader_ManyStreams
  http_mixed_requests_several_threads http_retained_memory ingest_rules.ParserSlots
  ingest_rules.SlowRules operations_StreamList planned_restart_several_threads_OneNode
  rule_properties.Properties secrets_MissedRotation syslog_several_threads
  Failover.SighupChangesTheSnapshotRate Listing.ListsEachStreamOnceWhileMetadataChanges
  Simulator.ClusterAddsGroupsForItsNodesUnderLoad Simulator.Tier Simulator.SteadyFaults
  # Random and exhaustive inputs, for code that has quick tests too.
  ClusterRandomTest.ReplicasConvergeThroughSnapshots ColumnFile.ForgedMappedCodesDoNotCrashTheReader
  ColumnRows.RandomPlansAgreeWithTheRecords CompressedSegmentTest.DetectsEveryFlippedByte
  CorruptColumnFile.ForgedPartsWithValidChecksumsDoNotCrashTheReader
  CorruptionRuns.CheckerDetectsLossThatResemblesTornWrite LogqlBlocks.RandomQueriesAgreeWithWholeLines
  RandomPlan.RecordsAndColumnsAgreeWithReference http_differential http_logql_model
  # Limits, and hours of simulated time.
  Columns/SearchAtALimit.ResultsAreSameWithAndWithoutSearchIndex/AtColumns
  Columns/SearchAtALimit.ResultsAreSameWithAndWithoutSearchIndex/BelowColumns
  Columns/SearchAtALimit.ResultsAreSameWithAndWithoutSearchIndex/BeyondColumns
  BalancerClusterTest.AShardNearItsCeilingIsReported BalancerClusterTest.NoShardMovesWhileANodeIsSilent
  BalancerClusterTest.GroupWithNearlyFullDiskReceivesNoShard
  BalancerClusterTest.QuietShardsMoveOnlyAfterGroupsWereAdded
  NodeAge.LongDowntimeCountsAfterOneHour NodeAge.RecordsWithWrongAppendTimeExpireOnSchedule
  StaleHorizonTest.FullFollowerUpdatesItsMetadataAndIsServed
  StaleHorizonTest.SparesItAfterMoreChangesThanTheLeaderRemembers
  TailLimits.AReadOrCountOfMoreThanAMillionShardsIsRefused
  UserCluster.TheLastUseOfAKeyIsRecordedOnceAnHourFromAnyNode
  # These start logctl for each of its commands, to compare the documentation or an earlier release.
  DocsTest.LogctlManualListsEveryCommandAndFlag interface reference_pages subcommands
  # Further cases of features whose main test is in the default set.
  Addresses.CopyOfRunningNodeDoesNotTakeItsPlace
  CompressingNode.RepairsCorruptSegmentFromUncompressedReplicas
  Failover.ManagesStreamsInFiveNodeCluster Failover.StoppedLeaderIsReplaced audit_Protection
  http_logql_inputs http_loki_order http_mixed_requests http_openapi http_push_several_threads
  http_snippets list_permissions receivers_Restrictions secrets_Audit
  Failover.OneNodeGrowsToThreeUnderLoad ManyNodes.EveryRequestWorksThroughAnyNode audit_Tampering
  follow_split_lines http_corruption http_loki_parameters tier_settings)
set_tests_properties(${slow_tests} PROPERTIES LABELS slow)

# Most C++ tests take less time than the start of their process. `./dev test` therefore runs the
# tests of a source file as one batch, which is named after the file, unless it has arguments.
if(DEFINED ENV{LIGNUM_TEST_QUICKLY})
  foreach(source IN LISTS test_sources)
    set(batch ${tests_of_${source}})
    list(REMOVE_ITEM batch ${slow_tests})
    # A batch could not report that one of its tests was skipped.
    file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/../../${source} skips REGEX GTEST_SKIP)
    # Tests with these labels take seconds, and are better run side by side.
    if(NOT batch OR skips OR ";${labels_of_${source}};" MATCHES ";(e2e|sim);")
      continue()
    endif()
    list(JOIN batch : filter)
    add_test(${source} "${program_of_${source}}" --gtest_filter=${filter} --gtest_brief=1)
    set_tests_properties(${source} PROPERTIES LABELS "${labels_of_${source}}" TIMEOUT 1200)
    set_tests_properties(${batch} PROPERTIES LABELS batched)
  endforeach()
endif()

# Most tests with real processes wait for timeouts and elections, so ./dev gives ctest three slots for
# each core. These keep a core busy and have deadlines, so they take three slots.
set_tests_properties(
  Disaster.RestoresLastBackupAndClientsContinue Failover.KilledLeadersLoseNothing
  Live.ClusterSurvivesEachKindOfFault Live.FeaturesWorkDuringFaults
  Live.ClientsSucceedWhileALinkIsBroken
  Memory.SurvivesOverloadInSmallContainer SecurityTest.EnablingUsersAndRotatingTokenLosesNoRecord
  backup_s3 compaction demo disk_limit_load follow_namespaces http_console http_console_features
  http_memory http_page http_reference http_search_limits peers scale search_progress upgrade
  alerts_missed_records http_counts demo_keep tutorial
  planned_restart_OneNode planned_restart_several_threads_OneNode syslog_several_threads
  planned_restart_Haproxy planned_restart_several_threads_Haproxy
  PROPERTIES PROCESSORS 3)

# ctest starts the longest tests first, but a new build directory has no timings yet.
set_tests_properties(
  Addresses.FindsAllNodesFromOneKnownAddress CompressedSegmentTest.PreservesBytesAndPositions
  Corruption.NoAckAfterFilesAreRemoved Disaster.RestoresLastBackupAndClientsContinue
  Failover.KilledLeadersLoseNothing HardStateFile.NoCrashLosesAnAcknowledgedState
  Live.ClusterSurvivesEachKindOfFault Live.FeaturesWorkDuringFaults
  SingleRun.ShrinksCrash backup_s3 compaction demo disk_limit_load http_console
  http_console_features http_page http_reference http_search_limits operations_Membership peers
  scale sso_Programs tier_console tier_s3 units upgrade
  PROPERTIES COST 60)

# Its 400 backups run code that most presets compile without optimization.
set_tests_properties(TierYear.UploadsAndStateStayProportionalToTheRecords
  PROPERTIES TIMEOUT 1200 COST 60)

# These take about a minute, and up to five times as long under a sanitizer.
set_tests_properties(compaction http_console http_console_features http_page http_search_limits
  units PROPERTIES TIMEOUT 900)
