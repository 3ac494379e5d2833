#include "tests/router/requests/request_path_fixture.h"

namespace segue::router {
namespace {

class ExclusiveQueuesTest : public RequestPathTest {
 protected:
  void create_exclusive(const std::string& name) {
    v1::SessionOwner owner;
    owner.set_router_id("r1");
    owner.set_router_incarnation(router->incarnation());
    owner.set_session_id(session_id);
    create_queue(name, 0, &owner);
  }
  void end_session() {
    v1::ClientFrame close;
    close.mutable_close();
    client->send(close);
  }
};

TEST_F(ExclusiveQueuesTest, AreDeletedWhenTheirSessionEnds) {
  create_exclusive("mine");
  create_queue("other", 0);
  end_session();
  const auto forwarded = n1.catalog_requests();
  ASSERT_EQ(forwarded.size(), 1u);
  EXPECT_EQ(forwarded[0].operation().delete_queue().id(), queues["mine"].id());
  EXPECT_FALSE(forwarded[0].operation().has_asker());
  delete_queue("mine");
  v1::CatalogOutcome done;
  done.set_index(catalog_index);
  outcome(forwarded[0].request_id(), done);
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(ExclusiveQueuesTest, DeletionIsRetriedAfterFailure) {
  create_exclusive("mine");
  down("n1");
  end_session();
  for (int i = 0; i < 20; ++i) advance(seconds(1));
  EXPECT_TRUE(n1.catalog_requests().empty());
  up("n1");
  advance(seconds(2));
  const auto forwarded = n1.catalog_requests();
  ASSERT_EQ(forwarded.size(), 1u);
  v1::CatalogOutcome failed;
  failed.mutable_error()->set_code(541);
  outcome(forwarded[0].request_id(), failed);
  advance(seconds(2));
  EXPECT_EQ(n1.catalog_requests().size(), 1u);
}

TEST_F(ExclusiveQueuesTest, AreDeletedWhenTheirDeclareFinishesAfterTheSession) {
  declare("late", true);
  end_session();
  n1.catalog_requests();
  create_exclusive("late");
  advance(seconds(1));
  ASSERT_EQ(n1.catalog_requests().size(), 1u);
}

TEST_F(ExclusiveQueuesTest, AreFoundInASnapshot) {
  create_exclusive("mine");
  end_session();
  n1.catalog_requests();
  start({});
  up("n1");
  // A restarted router does not own the exclusive queues from before its restart, so it sends no
  // request to delete them.
  create_cluster();
  advance(seconds(1));
  EXPECT_TRUE(n1.catalog_requests().empty());
}

}  // namespace
}  // namespace segue::router
