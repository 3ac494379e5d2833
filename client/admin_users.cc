// What Admin does with users and their permissions (class Admin).
#include <future>
#include <utility>

#include "client/admin_calls.h"
#include "common/catalog/password.h"
#include "segue/admin.h"

namespace segue::client {

namespace {

UserDescription described(const v1::UserDescription& wire) {
  UserDescription user;
  user.name = wire.definition().name();
  user.password_hash = wire.definition().password_hash();
  user.administrator = wire.definition().administrator();
  for (const v1::PermissionDefinition& permission : wire.permissions()) {
    user.permissions[permission.vhost()] = {permission.configure(), permission.write(),
                                            permission.read()};
  }
  return user;
}

}  // namespace

std::future<Status> Admin::set_user_async(const std::string& name, const UserOptions& options) {
  if (!options.password.empty()) {
    if (const segue::Status fine = check_password(options.password); !fine) {
      return refused<void>(
          Error{ErrorCode::kInvalidArgument, "password", "the password " + fine.message()});
    }
  }
  v1::Request request;
  v1::UserChange* user = request.mutable_set_user();
  user->set_name(name);
  user->set_password_hash(options.password.empty() ? options.password_hash
                                                   : hash_password(options.password));
  if (options.administrator) user->set_administrator(*options.administrator);
  return ask(core_, std::move(request));
}

Status Admin::set_user(const std::string& name, const UserOptions& options) {
  return wait<void>(core_, [&] { return set_user_async(name, options); });
}

std::future<Status> Admin::delete_user_async(const std::string& name) {
  v1::Request request;
  request.mutable_delete_user()->set_name(name);
  return ask(core_, std::move(request));
}

Status Admin::delete_user(const std::string& name) {
  return wait<void>(core_, [&] { return delete_user_async(name); });
}

std::future<Status> Admin::set_permission_async(const std::string& user,
                                                const Permission& permission,
                                                const std::string& vhost) {
  v1::Request request;
  v1::PermissionDefinition* wire = request.mutable_set_permission();
  wire->set_vhost(vhost);
  wire->set_user(user);
  wire->set_configure(permission.configure);
  wire->set_write(permission.write);
  wire->set_read(permission.read);
  return ask(core_, std::move(request));
}

Status Admin::set_permission(const std::string& user, const Permission& permission,
                             const std::string& vhost) {
  return wait<void>(core_, [&] { return set_permission_async(user, permission, vhost); });
}

std::future<Status> Admin::delete_permission_async(const std::string& user,
                                                   const std::string& vhost) {
  v1::Request request;
  request.mutable_delete_permission()->set_vhost(vhost);
  request.mutable_delete_permission()->set_user(user);
  return ask(core_, std::move(request));
}

Status Admin::delete_permission(const std::string& user, const std::string& vhost) {
  return wait<void>(core_, [&] { return delete_permission_async(user, vhost); });
}

std::future<Result<Admin::UserPage>> Admin::list_users_async(const ListOptions& options) {
  v1::Request request;
  request.mutable_list_users()->set_after(options.after);
  request.mutable_list_users()->set_limit(options.limit);
  return ask<UserPage>(core_, std::move(request), true, [](const v1::Reply& reply) {
    UserPage page;
    for (const auto& user : reply.list_users_ok().users()) page.users.push_back(described(user));
    page.more = reply.list_users_ok().more();
    return page;
  });
}

Result<Admin::UserPage> Admin::list_users(const ListOptions& options) {
  return wait<UserPage>(core_, [&] { return list_users_async(options); });
}

Result<std::vector<UserDescription>> Admin::list_all_users() {
  return all_pages(*this, &Admin::list_users, &UserPage::users);
}

}  // namespace segue::client
