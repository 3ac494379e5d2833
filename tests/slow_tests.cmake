# The C++ tests that are marked as slow, as patterns of --gtest_filter. slow_NAME applies to segue_NAME_tests. All other
# tests are in the default set. See "Default and slow tests" in README.md.
set(slow_cluster
  Backup.OnlineBackupHasEveryConfirmedMessageWithoutGaps
  Backup.RestoresAWholeClusterAfterMovesAndAHandover
  BackupInSteps.NodesResume*
  BenchInterrupt.StopsWhileWaitingForConfirms
  ConnectionLimits.EndlessMessageAfterLoginIsCutOff
  FullDisk.*  # needs root
  LeaderDown.StaleCatalog*
  LongQueue.*
  LostCatalog.*
  NodeMemory.*
  SegueUpResize.*
  ShardMoveProcesses.BoundsWalAndMemory*
  SlowClients*
  SlowLinks.*
  SmallRouter.*
  VanishingSessions.*)
set(slow_conformance */WrongModel.* Conformance.RandomProgramsMatchTheModel Conformance.VirtualHostsAreIsolated)
set(slow_guide Guide.TutorialOutputMatchesThePage)
set(slow_node
  CatalogFileTest.RecoversFromBacklogOverflow
  DeadLetterIsolation.TargetsLearnWhichLettersHaveLeftWhileOneWaits
  DeduplicationProperty.MatchesModel*
  FragmentedQueue.RequeuesGetsIncrementallyAcrossQueues
  MemoryDataCenterProperty.KeepsGuarantees*
  MessageGroupsProperty.GroupsAreExclusive*)
set(slow_semantics
  *.Line28ArriveExactlyOnceAcrossNodeCrashes
  *.Line31BackoffSurvivesANodeKill
  *.Line31MessagesSurviveNodeKills*
  *.Line32NothingIsLostWhen*)
set(slow_simulation
  */CrashAtEachStep.*
  */SlowNode.*
  */BalancingDay.*/Hundred*
  UnloggedSimulation.*
  CatchUpScenario.*
  FullDiskScenario.*
  MqttSimulation.Qos2IsExactlyOnceAndInOrder
  Rebuild.*
  Roles.SurviveANodeThatIsCutOffFromAllRouters
  Scenario.01_*
  Scenario.09_*
  Scenario.10_*
  Scenario.13_*
  Scenario.14_*
  Scenario.16_*
  Scenario.18_*
  Simulation.ASeedDeterminesTheHistory
  Simulation.RandomRunsReachTheInterestingEvents
  SlowNodes.*
  Survivor.*
  TenantSimulation.AllPoolsAtOnce
  TenantSimulation.ManyDeduplicationWindows
  TenantSimulation.SeveralTroubles*)
set(slow_storage
  */SegmentedQueueCrash.*/Interval
  */SegmentedQueueCrash.*/None
  *.SurvivesNoSpaceAt*
  CatalogDbTest.LoadsAHundredThousandQueues
  DataCheck.FindsAnyFlippedBit
  DataRepair.MayBeInterruptedAnywhereAndRunAgain
  DataRepair.RebuildsACheckpointWithAnySingleCorruptByte
  HostileCatalog.EveryFlippedBit*
  OnlineBackup.IsAPointInTimeSnapshot*
  OnlineBackup.SurvivesPowerLossAtAnySystemCall
  SegmentGcCrash.LosesNothingOnPowerLossInALongRun
  WalRecovery.AfterAKillABitFlip*)

# The simulator's seeds and the crash sweeps are divided into at most 16 shares. The default set has share 0.
foreach(share RANGE 1 15)
  list(APPEND slow_simulation Seeds/*/${share})
  list(APPEND slow_storage Share/*/${share})
endforeach()
